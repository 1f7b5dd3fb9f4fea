//! A small iSCSI initiator with one command in flight. When its session fails it logs in at the next portal and repeats
//! the command, as a host with several paths does.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use levee_harness::guest::BLOCK;
use md5::{Digest, Md5};
use serde::Deserialize;

use crate::faults::probe::Device;

/// Linux ends a session after a silence of 10 s.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(200);
const HEADER: usize = 48;
const SECTORS: u32 = BLOCK as u32 / 512;

/// Opcodes, and the flags of a command.
const LOGIN: u8 = 0x43;
const COMMAND: u8 = 0x01;
const FINAL: u8 = 0x80;
const READS: u8 = 0x40;
const WRITES: u8 = 0x20;
/// The flags of logins that ask to leave the security stage, and the operational one.
const END_SECURITY: u8 = 0x81;
const END_LOGIN: u8 = 0x87;
/// The same for each login, so that a new session replaces the old one.
const SESSION_ID: [u8; 6] = [0x80, 0, 0, 0, 0, 1];

const READ_10: u8 = 0x28;
const WRITE_10: u8 = 0x2a;
const GOOD: u8 = 0;
const CHECK_CONDITION: u8 = 2;
const BUSY: u8 = 8;
const UNIT_ATTENTION: u8 = 6;

/// What `levee volume allow` prints.
#[derive(Deserialize)]
pub struct Login {
    initiator: String,
    target: String,
    secret: String,
}

pub struct Initiator {
    login: Login,
    portals: Vec<String>,
    session: Option<Session>,
    /// For one command, with all its repeats.
    limit: Duration,
}

impl Initiator {
    pub fn new(login: Login, portals: Vec<String>, limit: Duration) -> Initiator {
        Initiator { login, portals, session: None, limit }
    }

    fn call(&mut self, operation: u8, block: u32, data: &[u8]) -> Result<Vec<u8>> {
        let begun = Instant::now();
        loop {
            let why = match self.attempt(operation, block, data) {
                Ok((GOOD, read)) => return Ok(read),
                Ok((CHECK_CONDITION, sense)) if sense.get(4) == Some(&UNIT_ATTENTION) => "a unit attention".into(),
                Ok((BUSY, _)) => "the target is busy".into(),
                Ok((status, sense)) => bail!("a command failed with status {status:#x} and sense {sense:x?}"),
                Err(error) => error.to_string(),
            };
            ensure!(begun.elapsed() < self.limit, "a command has not completed in {:?}: {why}", self.limit);
            std::thread::sleep(RETRY);
        }
    }

    fn attempt(&mut self, operation: u8, block: u32, data: &[u8]) -> io::Result<(u8, Vec<u8>)> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => {
                self.portals.rotate_left(1);
                Session::open(&self.login, &self.portals[0])?
            }
        };
        let response = session.command(operation, block, data)?;
        self.session = Some(session);
        Ok(response)
    }
}

impl Device for Initiator {
    fn write(&mut self, block: u32, data: &[u8]) -> Result<()> {
        self.call(WRITE_10, block, data).map(drop)
    }

    fn read(&mut self, block: u32) -> Result<Vec<u8>> {
        self.call(READ_10, block, &[])
    }
}

struct Session {
    stream: TcpStream,
    /// Of the next command. It is also its tag.
    number: u32,
}

impl Session {
    /// Follows one redirect.
    fn open(login: &Login, portal: &str) -> io::Result<Session> {
        let session = match Session::log_in(login, portal)? {
            Ok(session) => Ok(session),
            Err(other) => Session::log_in(login, &other)?,
        };
        session.map_err(|_| io::Error::other("the login was redirected twice"))
    }

    /// The inner error is the portal to which it is redirected.
    fn log_in(login: &Login, portal: &str) -> io::Result<Result<Session, String>> {
        let stream = TcpStream::connect(portal)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let mut session = Session { stream, number: 0 };
        let Login { initiator, target, secret } = login;
        let names = format!("InitiatorName={initiator}\0TargetName={target}\0AuthMethod=CHAP\0");
        let mut keys = session.login_step(END_SECURITY, &names)?;
        if !keys.contains_key("TargetAddress") {
            let challenge = session.login_step(END_SECURITY, "CHAP_A=5\0")?;
            let response = chap_response(&challenge, secret).ok_or_else(|| io::Error::other("a bad challenge"))?;
            session.login_step(END_SECURITY, &format!("CHAP_N=faults\0CHAP_R=0x{response}\0"))?;
            keys = session.login_step(END_LOGIN, "MaxRecvDataSegmentLength=65536\0")?;
        }
        let redirect = keys.get("TargetAddress").and_then(|address| address.split(',').next());
        Ok(redirect.map_or(Ok(session), |portal| Err(portal.into())))
    }

    fn login_step(&mut self, flags: u8, keys: &str) -> io::Result<BTreeMap<String, String>> {
        let mut header = self.header(LOGIN, flags);
        header[8..14].copy_from_slice(&SESSION_ID);
        let (header, text) = self.exchange(header, keys.as_bytes())?;
        if header[36] > 1 {
            return Err(io::Error::other(format!("the login was refused with status {:x?}", &header[36..38])));
        }
        let text = String::from_utf8_lossy(&text);
        Ok(text.split('\0').filter_map(|pair| pair.split_once('=')).map(|(k, v)| (k.into(), v.into())).collect())
    }

    /// The status, and the data or the sense data.
    fn command(&mut self, operation: u8, block: u32, data: &[u8]) -> io::Result<(u8, Vec<u8>)> {
        let mut header = self.header(COMMAND, FINAL | if data.is_empty() { READS } else { WRITES });
        header[20..24].copy_from_slice(&(BLOCK as u32).to_be_bytes());
        header[32] = operation;
        header[34..38].copy_from_slice(&(block * SECTORS).to_be_bytes());
        header[40] = SECTORS as u8;
        self.number += 1;
        self.exchange(header, data).map(|(header, data)| (header[3], data))
    }

    fn header(&self, opcode: u8, flags: u8) -> [u8; HEADER] {
        let mut header = [0; HEADER];
        (header[0], header[1]) = (opcode, flags);
        header[16..20].copy_from_slice(&self.number.to_be_bytes());
        header[24..28].copy_from_slice(&self.number.to_be_bytes());
        header
    }

    fn exchange(&mut self, mut request: [u8; HEADER], data: &[u8]) -> io::Result<([u8; HEADER], Vec<u8>)> {
        request[4..8].copy_from_slice(&(data.len() as u32).to_be_bytes());
        self.stream.write_all(&[&request, data, &[0; 3][..data.len().wrapping_neg() % 4]].concat())?;
        loop {
            let mut header = [0; HEADER];
            self.stream.read_exact(&mut header)?;
            let len = u32::from_be_bytes([0, header[5], header[6], header[7]]) as usize;
            let mut data = vec![0; len.next_multiple_of(4)];
            self.stream.read_exact(&mut data)?;
            data.truncate(len);
            // Messages that the target sends by itself have another tag.
            if header[16..20] == request[16..20] {
                return Ok((header, data));
            }
        }
    }
}

fn chap_response(keys: &BTreeMap<String, String>, secret: &str) -> Option<String> {
    let (id, digits) = (keys.get("CHAP_I")?.parse::<u8>().ok()?, keys.get("CHAP_C")?.strip_prefix("0x")?);
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let challenge = (0..digits.len()).step_by(2).map(byte).collect::<Option<Vec<u8>>>()?;
    let digest = Md5::digest([&[id], secret.as_bytes(), &challenge].concat());
    Some(digest.iter().map(|byte| format!("{byte:02x}")).collect())
}
