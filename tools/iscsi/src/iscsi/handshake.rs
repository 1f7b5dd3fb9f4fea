//! Takes a new connection through its login.

use super::discovery::discover;
use super::keys;
use super::login::{Login, Progress, Purpose, Status};
use super::pdu::{self, Digests, Header, LOGIN, Pdu};
use super::sender::Sender;
use crate::cluster::{Cluster, Directory};
use crate::limits::{LOGIN_SEGMENT, MAX_LOGIN_STEPS};
use crate::scsi::PORTAL_GROUP;
use anyhow::{Result, ensure};
use levee_proto::api::InitiatorAccess;
use std::net::IpAddr;
use tokio::io::{AsyncRead, AsyncWrite};

/// An initiator that has proven its access to a volume, and waits for the last response of its login.
pub struct Applicant {
    pub target: String,
    pub access: InitiatorAccess,
    pub isid: String,
    /// The address at which it has reached this target.
    local: IpAddr,
    sender: Sender,
    login: Login,
    request: Header,
    response: Pdu,
}

/// `None`: the login was refused, or it was for a discovery, which is over.
pub async fn authenticate(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    cluster: &dyn Cluster,
    local: IpAddr,
) -> Result<Option<Applicant>> {
    let mut request = pdu::read(stream, Digests::default(), LOGIN_SEGMENT).await?;
    ensure!(request.header.opcode() == LOGIN, "the first request is no login");
    let (is_current, directory) = (cluster.refresh().await.is_ok(), cluster.directory());
    let (mut login, mut sender) = (Login::default(), Sender::new(&request.header));
    for step in 0..MAX_LOGIN_STEPS {
        let progress = login.receive(&request, &directory);
        // libiscsi, and so QEMU, can follow a redirect only if it is the first response.
        if let Some(volume) = login.target().filter(|_| step == 0).and_then(|target| directory.volumes.get(target))
            && let Ok(Some(portal)) = cluster.locate(volume).await
        {
            redirect(&mut sender, &request.header, directory.nearest(&portal, local));
            break;
        }
        match progress {
            Ok(Progress { response, completed: None }) => sender.respond(response.header, &response.data),
            Ok(Progress { response, completed: Some(Purpose::Discovery { initiator }) }) => {
                sender.respond(response.header, &response.data);
                sender.parameters = login.parameters;
                return discover(stream, sender, &initiator, &directory).await.map(|()| None);
            }
            Ok(Progress { response, completed: Some(Purpose::Volume { target, access }) }) => {
                let (isid, request) = (hex::encode(request.header.bytes::<6>(8)), request.header);
                return Ok(Some(Applicant { target, access, isid, local, sender, login, request, response }));
            }
            Err(status) => {
                // Initiators do not try again after a refusal, so an outdated directory must not cause one.
                let may_be_wrong = !is_current && matches!(status, Status::NotFound | Status::NotAuthorized);
                sender.respond(if may_be_wrong { Status::Unavailable } else { status }.response(&request.header), &[]);
                break;
            }
        }
        sender.flush(stream).await?;
        request = pdu::read(stream, Digests::default(), LOGIN_SEGMENT).await?;
    }
    sender.flush(stream).await?;
    Ok(None)
}

impl Applicant {
    /// The response is sent with the session's first output.
    pub fn accept(mut self) -> Sender {
        self.sender.respond(self.response.header, &self.response.data);
        self.sender.parameters = self.login.parameters;
        self.sender
    }

    pub fn refuse(mut self, status: Status) -> Sender {
        self.sender.respond(status.response(&self.request), &[]);
        self.sender
    }

    pub fn redirect(mut self, portal: &str, directory: &Directory) -> Sender {
        redirect(&mut self.sender, &self.request, directory.nearest(portal, self.local));
        self.sender
    }
}

fn redirect(sender: &mut Sender, request: &Header, portal: &str) {
    let mut text = Vec::new();
    keys::put(&mut text, "TargetAddress", format_args!("{portal},{PORTAL_GROUP}"));
    sender.respond(Status::MovedTemporarily.response(request), &text);
}
