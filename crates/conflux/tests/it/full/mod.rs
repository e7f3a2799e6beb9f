//! Tests that run only in the full tier.

mod far;
