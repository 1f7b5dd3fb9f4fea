//! Tests of `levee` without real daemons.

mod commands;
mod hosts;
mod images;
mod init;
mod login;
mod monitoring;
mod release;
mod repair;
mod support;
mod up;
mod usage;
mod versions;
