//! SendTargets, and the sessions that exist only for it.

use super::keys;
use super::pdu::{self, CONTINUES, FINAL, Header, LOGOUT, NO_TAG, NOP_OUT, Pdu, RESPONSE, TEXT, TRANSFER_TAG};
use super::sender::Sender;
use crate::cluster::Directory;
use crate::limits::{LOGIN_SEGMENT, MAX_DISCOVERY_STEPS};
use crate::scsi::PORTAL_GROUP;
use anyhow::Result;
use levee_proto::api::MAX_LISTED_PORTALS;
use std::collections::VecDeque;
use tokio::io::{AsyncRead, AsyncWrite};

/// The text of a response that did not fit into one PDU.
#[derive(Default)]
pub struct Listing(VecDeque<u8>);

impl Listing {
    /// `targets`: those that the session may learn of.
    pub fn answer(&mut self, sender: &mut Sender, request: &Pdu, targets: &[&str], directory: &Directory) {
        if request.header.field(TRANSFER_TAG) == NO_TAG {
            let pairs = keys::parse(&request.data).filter(|_| request.header.flags() & CONTINUES == 0);
            let Some(pairs) = pairs else { return sender.reject_unsupported(&request.header) };
            self.0 = list(&pairs, targets, directory).into();
        }
        let part: Vec<_> = self.0.drain(..self.0.len().min(sender.parameters.max_segment)).collect();
        let (flags, tag) = if self.0.is_empty() { (FINAL, NO_TAG) } else { (CONTINUES, 1) };
        sender.respond(Header::reply(TEXT + RESPONSE, flags, &request.header).with(TRANSFER_TAG, tag), &part);
    }
}

fn list(pairs: &[(&str, &str)], targets: &[&str], directory: &Directory) -> Vec<u8> {
    let mut out = Vec::new();
    let Some((_, wanted)) = pairs.iter().find(|(key, _)| *key == "SendTargets") else {
        pairs.iter().for_each(|(key, _)| keys::put(&mut out, key, "NotUnderstood"));
        return out;
    };
    for target in targets.iter().filter(|name| ["All", ""].contains(wanted) || name.eq_ignore_ascii_case(wanted)) {
        keys::put(&mut out, "TargetName", target);
        for portal in directory.portals.iter().flatten().take(MAX_LISTED_PORTALS) {
            keys::put(&mut out, "TargetAddress", format_args!("{portal},{PORTAL_GROUP}"));
        }
    }
    out
}

pub async fn discover(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    mut sender: Sender,
    initiator: &str,
    directory: &Directory,
) -> Result<()> {
    let (targets, mut listing) = (directory.targets_of(initiator), Listing::default());
    for _ in 0..MAX_DISCOVERY_STEPS {
        sender.flush(stream).await?;
        let request = pdu::read(stream, sender.parameters.digests, LOGIN_SEGMENT).await?;
        if !sender.accept(&request.header)? {
            continue;
        }
        sender.release(&request.header);
        match request.header.opcode() {
            TEXT => listing.answer(&mut sender, &request, &targets, directory),
            NOP_OUT => sender.answer_ping(&request),
            LOGOUT => {
                sender.respond(Header::reply(LOGOUT + RESPONSE, FINAL, &request.header), &[]);
                break;
            }
            _ => sender.reject_unsupported(&request.header),
        }
    }
    Ok(sender.flush(stream).await?)
}
