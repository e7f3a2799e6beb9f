//! Tests of the Redis channel.

mod slow;
