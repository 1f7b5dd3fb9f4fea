//! `levee fleet`: a client of several independent clusters, without state of its own.

mod ask;
mod carry;
mod create;
mod file;
mod lists;
mod relocate;

use super::lists::shown;
use crate::cli::{Fleet, FleetCommand, Global};
use crate::output::Output;
use levee_proto::api::Scope;

pub async fn run(args: &Fleet, global: &Global, out: &Output) -> anyhow::Result<()> {
    let (clusters, scope) = (file::load(&args.file)?, Scope(global.project.as_deref()));
    match &args.command {
        FleetCommand::Status(how) => shown(how, async || lists::status(&clusters, how, out).await).await,
        FleetCommand::Find { pattern, how } => {
            shown(how, async || lists::find(&clusters, &scope.full_name(pattern), how, out).await).await
        }
        FleetCommand::Create { volume, labels } => create::create(clusters, volume, labels, scope, out).await,
        FleetCommand::Move(args) => relocate::run(&clusters, &scope.full_name(&args.name), args, out).await,
    }
}
