//! The native part of the npm package `conflux`.
//!
//! A container's functions are closures of the application, so they run in its own thread, and the states stay there as
//! plain values. All else is conflux: the engine, disks and sockets have threads of their own, which an event loop that is
//! busy does not hold up.
//!
//! `packages/conflux` has the other half, and the interface that people use. Both talk in JSON:
//!
//! | | |
//! |-|-|
//! | `queue` | the jobs for the thread of JavaScript, in order |
//! | `state` | a state, by the number that it has there |
//! | `program` | the editions of the container that a node can run |
//! | `container` | the container: each function is a job for that thread |
//! | `description` | what a node is described by |
//! | `recovery` | backups, restore and recovery |
//! | `calls`, `outcome` | performs, and what they came to |
//! | `questions` | what else a node is asked |
//! | `teller` | notifies JavaScript of states and answers |
//! | `realm` | the functions that JavaScript calls |

mod calls;
mod container;
mod description;
mod outcome;
mod program;
mod questions;
mod queue;
mod realm;
mod recovery;
mod state;
mod teller;
