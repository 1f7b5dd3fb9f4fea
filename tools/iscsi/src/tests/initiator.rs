//! An initiator that never waits: the tests look at what has arrived.

use super::cluster::{SECRET, TARGET};
use super::settle;
use crate::iscsi::authenticate;
use crate::iscsi::pdu::{self, COMMAND, Digests, Header, LOGIN, MANAGEMENT, Pdu, SEQUENCE, TASK_TAG};
use crate::server::{Units, attend};
use md5::{Digest, Md5};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use tokio::io::{AsyncWriteExt, DuplexStream, WriteHalf};
use tokio::task::{JoinHandle, spawn_local};

pub const GOOD: u8 = 0;
pub const BUSY: u8 = 8;
pub const CONFLICT: u8 = 0x18;

pub struct Initiator {
    output: WriteHalf<DuplexStream>,
    pub received: Rc<RefCell<Vec<Pdu>>>,
    pub digests: Rc<Cell<Digests>>,
    pub next_command: u32,
    next_tag: u32,
    /// The target's end of the connection.
    pub server: JoinHandle<()>,
}

pub fn text(pdu: &Pdu, key: &str) -> Option<String> {
    let pairs = String::from_utf8(pdu.data.clone()).unwrap();
    pairs.split('\0').find_map(|pair| Some(pair.strip_prefix(key)?.strip_prefix('=')?.into()))
}

pub fn blocks_cdb(opcode: u8, first: u32, count: u16) -> Vec<u8> {
    [&[opcode, 0][..], &first.to_be_bytes(), &[0], &count.to_be_bytes()].concat()
}

impl Initiator {
    pub fn connect(units: &Rc<Units>) -> Initiator {
        let ((ours, mut theirs), units) = (tokio::io::duplex(4 << 20), units.clone());
        let server = spawn_local(async move {
            if let Ok(Some(applicant)) = authenticate(&mut theirs, &*units.cluster, [192, 0, 2, 1].into()).await {
                drop(attend(theirs, applicant, units).await);
            }
        });
        let ((input, output), (received, digests)) = (tokio::io::split(ours), Default::default());
        let initiator = Initiator { output, received, digests, next_command: u32::MAX - 20, next_tag: 0, server };
        let (received, digests) = (initiator.received.clone(), initiator.digests.clone());
        spawn_local(async move {
            let mut input = tokio::io::BufReader::new(input);
            while tokio::io::AsyncBufReadExt::fill_buf(&mut input).await.is_ok()
                && let Ok(pdu) = pdu::read(&mut input, digests.get(), usize::MAX).await
            {
                received.borrow_mut().push(pdu);
            }
        });
        initiator
    }

    /// Sends all of a login, and returns the tag of its last request.
    pub async fn begin_login(&mut self, name: &str, isid: u8, secret: &str, options: &str) -> u32 {
        let proof = self.prove(name, isid, secret).await;
        self.send(login_header(0x83, isid), (proof + options).as_bytes()).await
    }

    /// Gets a challenge, and returns the text that answers it.
    pub async fn prove(&mut self, name: &str, isid: u8, secret: &str) -> String {
        let first = format!("InitiatorName={name}\0TargetName={TARGET}\0AuthMethod=None,CHAP\0");
        self.login_step(0x81, isid, &first).await;
        let challenge = self.login_step(0x81, isid, "CHAP_A=5\0").await;
        let id: u8 = text(&challenge, "CHAP_I").unwrap().parse().unwrap();
        let bytes = hex::decode(&text(&challenge, "CHAP_C").unwrap()[2..]).unwrap();
        let proof = hex::encode(Md5::digest([&[id], secret.as_bytes(), &bytes].concat()));
        format!("CHAP_N=any\0CHAP_R=0x{proof}\0")
    }

    pub async fn login_step(&mut self, flags: u8, isid: u8, text: &str) -> Pdu {
        let tag = self.send(login_header(flags, isid), text.as_bytes()).await;
        self.take(tag).unwrap()
    }

    /// Its unit attention has been taken.
    pub async fn log_in(units: &Rc<Units>, name: &str, isid: u8) -> Initiator {
        let mut initiator = Initiator::connect(units);
        let tag = initiator.begin_login(name, isid, SECRET, "").await;
        assert_eq!(initiator.take(tag).unwrap().header.bytes(36), [0, 0]);
        assert_eq!(initiator.attention().await, Some(0x2900));
        initiator
    }

    pub async fn attention(&mut self) -> Option<u16> {
        let tag = self.command(&[0], &[], 0).await;
        let sense = self.take(tag).unwrap().data;
        (!sense.is_empty()).then(|| u16::from_be_bytes([sense[14], sense[15]]))
    }

    /// Gives the request its tag, which is returned, and its number.
    pub async fn send(&mut self, header: Header, data: &[u8]) -> u32 {
        self.next_tag += 1;
        let header = header.with(TASK_TAG, self.next_tag).with(SEQUENCE, self.next_command);
        self.next_command = self.next_command.wrapping_add((!header.is_immediate()).into());
        self.send_as_it_is(header, data).await;
        self.next_tag
    }

    pub async fn send_as_it_is(&mut self, header: Header, data: &[u8]) {
        let mut bytes = Vec::new();
        pdu::write(&mut bytes, self.digests.get(), header, data);
        self.send_bytes(&bytes).await;
    }

    pub async fn send_bytes(&mut self, bytes: &[u8]) {
        drop(self.output.write_all(bytes).await);
        settle().await;
    }

    pub async fn hang_up(&mut self) {
        drop(self.output.shutdown().await);
        settle().await;
    }

    pub async fn command(&mut self, cdb: &[u8], data: &[u8], reads: u32) -> u32 {
        self.send(command_header(cdb, data.len() as u32, reads), data).await
    }

    /// PERSISTENT RESERVE OUT.
    pub async fn reserve_out(&mut self, action: u8, kind: u8, key: u64, other_key: u64) -> u32 {
        let list = [key.to_be_bytes(), other_key.to_be_bytes(), [0; 8]].concat();
        self.command(&[0x5f, action, kind, 0, 0, 0, 0, 0, 24], &list, 0).await
    }

    pub async fn manage(&mut self, function: u8, task: u32, number: u32) -> u32 {
        self.send(
            Header([0; 48]).with_bytes(0, &[0x40 | MANAGEMENT, 0x80 | function]).with(20, task).with(32, number),
            &[],
        )
        .await
    }

    pub fn take(&self, tag: u32) -> Option<Pdu> {
        let mut received = self.received.borrow_mut();
        let at = received.iter().position(|pdu| pdu.header.field(TASK_TAG) == tag)?;
        Some(received.remove(at))
    }

    pub fn status(&self, tag: u32) -> Option<u8> {
        Some(self.take(tag)?.header.0[3])
    }
}

pub fn login_header(flags: u8, isid: u8) -> Header {
    Header([0; 48]).with_bytes(0, &[0x40 | LOGIN, flags]).with_bytes(13, &[isid])
}

pub fn command_header(cdb: &[u8], writes: u32, reads: u32) -> Header {
    let flags = 0x80 | if writes > 0 { 0x20 } else { 0 } | if reads > 0 { 0x40 } else { 0 };
    Header([0; 48]).with_bytes(0, &[COMMAND, flags]).with(20, writes + reads).with_bytes(32, cdb)
}
