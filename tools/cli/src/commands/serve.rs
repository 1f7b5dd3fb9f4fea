//! The commands that run a service: they pass on its options, and print that it is ready.

use crate::cli::{Csi, CsiMode, DockerPlugin, Global, LibvirtHook, Nbd, Replicator, Target};
use crate::cluster::connect_service;
use crate::output::Output;
use anyhow::Result;
use levee_csi::driver as csi;
use levee_services::{docker, libvirt_hook, nbd, replicator};
use levee_target::service as iscsi;
use serde_json::json;

pub async fn nbd(args: &Nbd, global: &Global, out: &Output) -> Result<()> {
    let (meta, Nbd { names, socket, read_only, allow_resize, .. }) = (connect_service(global)?, args.clone());
    let (tls, max_clients) = (args.listen.zip(args.tls_certificates.clone()), args.max_connections.into());
    let (place, peers) = ((&args.place).into(), args.peers.load()?);
    let options = nbd::Options { names, socket, tls, read_only, allow_resize, max_clients, place, peers };
    let ready = |address: &str| out.result(&json!({ "address": address }), || format!("Serving NBD on {address}."));
    nbd::serve(meta, options, ready).await
}

pub async fn target(args: &Target, global: &Global, out: &Output) -> Result<()> {
    let (node, max_sessions) = (args.node.clone(), args.max_connections.into());
    let options = iscsi::Options { listen: args.listen.clone(), advertise: args.advertise.clone(), node, max_sessions };
    let ready = |portals: &[String], node: &str| {
        let document = json!({ "address": portals[0], "addresses": portals, "node": node });
        out.result(&document, || format!("Serving iSCSI on {} for {node}.", portals.join(" and ")))
    };
    iscsi::serve(connect_service(global)?, &options, ready).await
}

pub async fn replicator(args: &Replicator, global: &Global, out: &Output) -> Result<()> {
    let (advertise, tls_certificates) = (args.advertise.clone(), args.tls_certificates.clone());
    let options = replicator::Options { listen: args.listen, advertise, tls_certificates, place: (&args.place).into() };
    let ready = |address: &str, node: &str| {
        let document = json!({ "address": address, "node": node });
        out.result(&document, || format!("Replicating through {node}; other sites connect to {address}."))
    };
    replicator::serve(connect_service(global)?, &options, ready).await
}

pub async fn csi(args: &Csi, global: &Global, out: &Output) -> Result<()> {
    let options = csi::Options {
        endpoint: args.endpoint.clone(),
        has_controller: args.mode != CsiMode::Node,
        has_node: args.mode != CsiMode::Controller,
        node: args.node.clone(),
        map_cgroup: args.map_cgroup.clone(),
        socket_owner: args.socket_owner,
        iscsi_portal: args.iscsi_portal,
    };
    let ready = |address: &str| out.result(&json!({ "address": address }), || format!("Serving CSI on {address}."));
    csi::serve(&options, Box::new(global.clone()), ready).await
}

pub async fn docker_plugin(args: &DockerPlugin, global: &Global, out: &Output) -> Result<()> {
    let options = docker::Options { name: args.name.clone(), size: args.size, node: args.node.clone() };
    let ready = |socket: &str| {
        out.result(&json!({ "socket": socket }), || {
            format!("Docker's volume driver {} listens on {socket}.", args.name)
        })
    };
    docker::serve(&options, Box::new(global.clone()), ready).await
}

pub async fn libvirt_hook(args: &LibvirtHook, global: &Global, out: &Output) -> Result<()> {
    let (guest, operation, sockets) = (args.guest.clone(), args.operation.clone(), args.sockets.clone());
    let options = libvirt_hook::Options { guest, operation, sockets, place: (&args.place).into() };
    let changed = libvirt_hook::run(&options, global).await?;
    out.result(&json!({ "xml": changed }), || changed.clone().unwrap_or_default())
}
