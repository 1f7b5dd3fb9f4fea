//! Tests of `levee` without real daemons.

mod commands;
mod images;
mod init;
mod login;
mod monitoring;
mod release;
mod repair;
mod support;
mod up;
mod versions;
