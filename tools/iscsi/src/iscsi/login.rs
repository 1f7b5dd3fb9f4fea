//! The login phase, as a state machine without I/O. Everything here comes from strangers.
//!
//! A session with a volume needs CHAP. Discovery needs none, and shows the targets of the name that was given.

use super::chap::Challenge;
use super::keys::{self, Parameters};
use super::pdu::{CONTINUES, FINAL, Header, LOGIN, Pdu, RESPONSE};
use crate::cluster::Directory;
use crate::limits::{LOGIN_SEGMENT, MAX_LOGIN_TEXT, MAX_SEGMENT};
use crate::scsi::PORTAL_GROUP;
use levee_proto::api::{InitiatorAccess, initiator_name};

const SECURITY: u8 = 0;
const OPERATIONAL: u8 = 1;
const FULL_FEATURE: u8 = 3;

/// The status class and detail of a login that does not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum Status {
    MovedTemporarily = 0x0101,
    InitiatorError = 0x0200,
    AuthenticationFailed = 0x0201,
    NotAuthorized = 0x0202,
    NotFound = 0x0203,
    UnsupportedVersion = 0x0205,
    MissingParameter = 0x0207,
    UnsupportedSessionType = 0x0209,
    NoSuchSession = 0x020a,
    Unavailable = 0x0301,
    OutOfResources = 0x0302,
}

impl Status {
    pub fn response(self, request: &Header) -> Header {
        response(request, request.flags() & 0x0c).with_bytes(36, &(self as u16).to_be_bytes())
    }
}

fn response(request: &Header, flags: u8) -> Header {
    Header::reply(LOGIN + RESPONSE, flags, request).with_bytes(8, &request.bytes::<6>(8))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Purpose {
    Discovery { initiator: String },
    Volume { target: String, access: InitiatorAccess },
}

#[derive(Debug, Default)]
enum Authentication {
    #[default]
    NotBegun,
    Chap,
    Challenged(Challenge),
    Done,
}

#[derive(Debug, Default)]
pub struct Login {
    purpose: Option<Purpose>,
    authentication: Authentication,
    pub parameters: Parameters,
    /// `None` before the first request.
    stage: Option<u8>,
    has_declared: bool,
    /// Of requests that continue.
    text: Vec<u8>,
}

pub struct Progress {
    pub response: Pdu,
    /// Present if the response ends the login. The caller may still refuse it.
    pub completed: Option<Purpose>,
}

impl Login {
    pub fn receive(&mut self, request: &Pdu, directory: &Directory) -> Result<Progress, Status> {
        let (header, flags) = (&request.header, request.header.flags());
        let (stage, next, wants_transit) = (flags >> 2 & 3, flags & 3, flags & FINAL != 0);
        let is_valid = header.opcode() == LOGIN
            && stage <= OPERATIONAL
            && stage == *self.stage.get_or_insert(stage)
            && (!wants_transit || flags & CONTINUES == 0 && next > stage && next != 2)
            && self.text.len() + request.data.len() <= MAX_LOGIN_TEXT;
        if !is_valid {
            return Err(Status::InitiatorError);
        } else if header.0[3] != 0 {
            return Err(Status::UnsupportedVersion);
        } else if header.bytes(14) != [0, 0] {
            // A session has one connection, and ends with it.
            return Err(Status::NoSuchSession);
        }
        self.text.extend_from_slice(&request.data);
        let data = if flags & CONTINUES == 0 { self.answer(stage, directory)? } else { Vec::new() };
        let may_transit = match (&self.authentication, &self.purpose) {
            (Authentication::Done, _) | (Authentication::NotBegun, Some(Purpose::Discovery { .. })) => true,
            (Authentication::NotBegun, _) if wants_transit => return Err(Status::AuthenticationFailed),
            _ => false,
        };
        let mut header = response(header, stage << 2);
        if wants_transit && may_transit {
            self.stage = Some(next);
            header.0[1] |= FINAL | next;
        }
        let completed = self.purpose.clone().filter(|_| self.stage == Some(FULL_FEATURE));
        // A session is never looked up by its handle, so all have the same.
        header.0[15] = completed.is_some().into();
        Ok(Progress { response: Pdu { header, data }, completed })
    }

    fn answer(&mut self, stage: u8, directory: &Directory) -> Result<Vec<u8>, Status> {
        let (text, mut out) = (std::mem::take(&mut self.text), Vec::new());
        let pairs = keys::parse(&text).ok_or(Status::InitiatorError)?;
        let get = |wanted: &str| pairs.iter().find(|(key, _)| *key == wanted).map(|(_, value)| *value);
        if self.purpose.is_none() {
            self.purpose = Some(identify(get, directory)?);
            if !self.is_discovery() {
                keys::put(&mut out, "TargetPortalGroupTag", PORTAL_GROUP);
            }
        }
        if stage == SECURITY {
            self.authenticate(get, directory, &mut out).ok_or(Status::AuthenticationFailed)?;
        } else if !self.is_discovery() && !matches!(self.authentication, Authentication::Done) {
            return Err(Status::AuthenticationFailed);
        }
        for (key, value) in pairs.iter().filter(|(key, _)| *key != "AuthMethod" && !key.starts_with("CHAP_")) {
            self.parameters.negotiate(key, value).inspect(|answer| keys::put(&mut out, key, answer));
        }
        if stage == OPERATIONAL && !std::mem::replace(&mut self.has_declared, true) {
            keys::put(&mut out, "MaxRecvDataSegmentLength", MAX_SEGMENT);
        }
        if out.len() <= LOGIN_SEGMENT { Ok(out) } else { Err(Status::InitiatorError) }
    }

    /// The target that the initiator is allowed to use, and has asked for. It may not have authenticated yet.
    pub fn target(&self) -> Option<&str> {
        if let Some(Purpose::Volume { target, .. }) = &self.purpose { Some(target) } else { None }
    }

    fn is_discovery(&self) -> bool {
        matches!(self.purpose, Some(Purpose::Discovery { .. }))
    }

    /// Takes one step. The user name is not checked: a secret belongs to the initiator's name.
    fn authenticate<'a>(
        &mut self,
        get: impl Fn(&str) -> Option<&'a str>,
        directory: &Directory,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        self.authentication = match &self.authentication {
            Authentication::NotBegun => {
                let Some(methods) = get("AuthMethod") else { return Some(()) };
                let is_offered = |wanted| methods.split(',').any(|method| method == wanted);
                let skips = self.is_discovery() && is_offered("None");
                keys::put(out, "AuthMethod", if skips { "None" } else { Some("CHAP").filter(|it| is_offered(it))? });
                if skips { Authentication::Done } else { Authentication::Chap }
            }
            Authentication::Chap => {
                let challenge = Challenge::new(get("CHAP_A")?)?;
                keys::put(out, "CHAP_A", challenge.algorithm);
                keys::put(out, "CHAP_I", challenge.id);
                keys::put(out, "CHAP_C", format!("0x{}", hex::encode(&challenge.bytes)));
                Authentication::Challenged(challenge)
            }
            Authentication::Challenged(challenge) => {
                let (response, wants_mutual) = (get("CHAP_R")?, get("CHAP_C").is_some());
                let accepts = |access: &InitiatorAccess| challenge.accepts(response, &access.secret.0);
                let is_proven = match self.purpose.as_ref()? {
                    Purpose::Volume { access, .. } => accepts(access),
                    Purpose::Discovery { initiator } => {
                        directory.volumes.keys().filter_map(|target| directory.access(target, initiator)).any(accepts)
                    }
                };
                (is_proven && !wants_mutual).then_some(Authentication::Done)?
            }
            Authentication::Done => return Some(()),
        };
        Some(())
    }
}

fn identify<'a>(get: impl Fn(&str) -> Option<&'a str>, directory: &Directory) -> Result<Purpose, Status> {
    let initiator = get("InitiatorName").ok_or(Status::MissingParameter)?;
    let initiator = initiator_name(initiator).map_err(|_| Status::NotAuthorized)?;
    match get("SessionType").unwrap_or("Normal") {
        "Discovery" => Ok(Purpose::Discovery { initiator }),
        "Normal" => {
            let target = get("TargetName").ok_or(Status::MissingParameter)?.to_ascii_lowercase();
            directory.volumes.get(&target).ok_or(Status::NotFound)?;
            let access = directory.access(&target, &initiator).ok_or(Status::NotAuthorized)?.clone();
            Ok(Purpose::Volume { target, access })
        }
        _ => Err(Status::UnsupportedSessionType),
    }
}
