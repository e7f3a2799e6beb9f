//! The native part of the npm package `conflux`.
//!
//! A container's functions are closures of the application, so they run on its JavaScript thread, and states stay there
//! as plain values. Everything else is native: the Raft engine, disks and sockets run on their own threads, so a busy
//! event loop does not delay them.
//!
//! `packages/conflux` contains the JavaScript half and the public API. The two halves communicate in JSON.
//!
//! | module | purpose |
//! |-|-|
//! | `barrier` | keeps panics out of Node |
//! | `job_queue` | the ordered jobs for the JavaScript thread |
//! | `state` | numbered handles to states that JavaScript holds |
//! | `program` | the versions of the container's code that a node can run |
//! | `answers` | parses decisions and agendas |
//! | `effects` | runs the application's effect functions |
//! | `container` | the container, which runs each function as a job |
//! | `options` | the options of a node |
//! | `recovery` | backups, restore and recovery |
//! | `calls`, `outcome` | calls and their outcomes |
//! | `users` | callers, views and the users' port |
//! | `log` | prints why users were refused |
//! | `timeline` | the log of calls, past states and dry runs |
//! | `requests` | all other requests to a node |
//! | `notifier` | notifies JavaScript of states and answers |
//! | `exports` | the functions that JavaScript calls |

mod answers;
mod barrier;
mod calls;
mod container;
mod effects;
mod exports;
mod job_queue;
mod log;
mod notifier;
mod options;
mod outcome;
mod program;
mod recovery;
mod requests;
mod state;
mod timeline;
mod users;
