//! Real meta servers, alone and in groups, as clients and daemons meet them. One program, because each would link all
//! of the server.

mod api;
mod capacity;
mod clock;
mod common;
mod conventions;
mod detach;
mod directories;
mod features;
mod group;
mod hostile;
mod keys;
mod keys_of_members;
mod members;
mod metrics;
mod oidc;
mod openapi;
mod process;
mod projects;
mod recover;
mod repair;
mod requests;
mod restores;
mod sample;
mod schedules;
mod security;
mod successor;
mod upgrade;
mod vault;
mod versions;
