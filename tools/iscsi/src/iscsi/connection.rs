//! A session that has logged in. Its error recovery level is 0: after any violation, the connection is closed.
//!
//! Commands and task management run as tasks of their own, so pings are answered while the storage daemon is away.

use super::discovery::Listing;
use super::pdu::{self, COMMAND, DATA_OUT, FINAL, Header, LOGOUT, MANAGEMENT, NOP_OUT, Pdu, RESPONSE, TASK_TAG, TEXT};
use super::sender::Sender;
use super::transfer::{Collector, Command};
use crate::cluster::Cluster;
use crate::limits::{LOGIN_TIME, MAX_IMMEDIATE, MAX_SEGMENT, MAX_UNSENT};
use crate::scsi::{self, DATA_LOST_IN_TRANSIT, Failure, Request, Response};
use crate::unit::{Session, Task, Unit};
use anyhow::{Result, ensure};
use levee_export::buffers;
use levee_export::limits::STREAM_BUFFER;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::timeout;

const FUNCTION_COMPLETE: u8 = 0;
const NO_SUCH_TASK: u8 = 1;
const NO_SUCH_LUN: u8 = 2;
const UNSUPPORTED_FUNCTION: u8 = 5;
const FUNCTION_REJECTED: u8 = 255;

const ABORT_TASK: u8 = 1;
const ABORT_TASK_SET: u8 = 2;
const CLEAR_TASK_SET: u8 = 4;
const UNIT_RESET: u8 = 5;
const WARM_RESET: u8 = 6;
const COLD_RESET: u8 = 7;

struct Pending {
    /// In the order of arrival.
    number: u64,
    command: Command,
    task: Rc<Task>,
    /// Until the command has all its data.
    collector: Option<Collector>,
}

struct Connection {
    cluster: Rc<dyn Cluster>,
    unit: Rc<Unit>,
    session: Rc<Session>,
    sender: RefCell<Sender>,
    /// By their task tags.
    commands: RefCell<HashMap<u32, Pending>>,
    /// Pending requests that take no place in the window.
    immediate: Cell<usize>,
    has_output: Notify,
    has_room: Notify,
    command_ended: Notify,
    arrivals: Cell<u64>,
    /// Some command has restricted the order. Most initiators never send one.
    has_order: Cell<bool>,
    /// A command has ended or was aborted, or responses were sent.
    order_changed: Notify,
}

/// Returns when the connection has ended, and no command of the session runs any more.
pub async fn serve(
    stream: impl AsyncRead + AsyncWrite,
    sender: Sender,
    cluster: Rc<dyn Cluster>,
    unit: Rc<Unit>,
    session: Rc<Session>,
) -> Result<()> {
    let (commands, immediate, has_output, has_room, command_ended, arrivals, has_order, order_changed) =
        Default::default();
    let sender = RefCell::new(sender);
    let this = Rc::new(Connection {
        cluster,
        unit,
        session,
        sender,
        commands,
        immediate,
        has_output,
        has_room,
        command_ended,
        arrivals,
        has_order,
        order_changed,
    });
    let (input, mut output) = tokio::io::split(stream);
    let mut sending = std::io::Cursor::new(Vec::new());
    let outcome = tokio::select! {
        biased;
        () = this.session.closed() => Ok(None),
        received = this.receive(BufReader::with_capacity(STREAM_BUFFER, input)) => received.map(Some),
        Err(error) = this.send(&mut output, &mut sending) => Err(error.into()),
    };
    this.session.close();
    this.note_order();
    if let Ok(Some(logout)) = &outcome {
        this.session.drained().await;
        this.sender.borrow_mut().respond(Header::reply(LOGOUT + RESPONSE, FINAL, logout), &[]);
    }
    let rest = std::mem::take(&mut this.sender.borrow_mut().unsent);
    let finish = async {
        output.write_all_buf(&mut sending).await?;
        output.write_all(&rest).await
    };
    drop(timeout(LOGIN_TIME, finish).await);
    drop(output);
    this.commands.take();
    this.session.drained().await;
    outcome.map(drop)
}

impl Connection {
    async fn send(
        &self,
        output: &mut (impl AsyncWrite + Unpin),
        sending: &mut std::io::Cursor<Vec<u8>>,
    ) -> std::io::Result<std::convert::Infallible> {
        loop {
            sending.set_position(0);
            sending.get_mut().clear();
            sending.get_mut().shrink_to(2 * MAX_UNSENT);
            std::mem::swap(sending.get_mut(), &mut self.sender.borrow_mut().unsent);
            if sending.get_ref().is_empty() {
                self.has_output.notified().await;
            } else {
                self.has_room.notify_one();
                self.note_order();
                output.write_all_buf(sending).await?;
            }
        }
    }

    fn with_sender<T>(&self, act: impl FnOnce(&mut Sender) -> T) -> T {
        let mut sender = self.sender.borrow_mut();
        let (was_empty, result) = (sender.unsent.is_empty(), act(&mut sender));
        if was_empty && !sender.unsent.is_empty() {
            self.has_output.notify_one();
        }
        result
    }

    /// Returns the request for a logout.
    async fn receive(self: &Rc<Self>, mut input: impl AsyncRead + Unpin) -> Result<Header> {
        let (digests, mut listing) = (self.sender.borrow().parameters.digests, Listing::default());
        loop {
            while self.sender.borrow().is_full() {
                self.has_room.notified().await;
            }
            let request = pdu::read(&mut input, digests, MAX_SEGMENT).await?;
            let header = request.header;
            match header.opcode() {
                DATA_OUT => self.add_data(&request)?,
                opcode if opcode > LOGOUT => self.with_sender(|it| it.reject_unsupported(&header)),
                _ if !self.sender.borrow_mut().accept(&header)? => {}
                COMMAND => self.begin(request)?,
                MANAGEMENT => self.manage(header),
                LOGOUT => return Ok(header),
                opcode => self.with_sender(|sender| {
                    sender.release(&header);
                    match opcode {
                        NOP_OUT => sender.answer_ping(&request),
                        TEXT => listing.answer(sender, &request, &[&self.unit.name], &self.cluster.directory()),
                        _ => sender.reject_unsupported(&header),
                    }
                }),
            }
        }
    }

    /// Counts a request that stays pending. False if there are too many.
    fn hold(&self, request: &Header) -> bool {
        self.immediate.update(|count| count + usize::from(request.is_immediate()));
        !request.is_immediate() || self.immediate.get() <= MAX_IMMEDIATE
    }

    fn release(&self, request: &Header) {
        self.immediate.update(|count| count - usize::from(request.is_immediate()));
        self.sender.borrow_mut().release(request);
    }
}

/// SCSI commands.
impl Connection {
    fn begin(self: &Rc<Self>, Pdu { header, data }: Pdu) -> Result<()> {
        let (command, tag) = (Command(header), header.field(TASK_TAG));
        ensure!(!self.commands.borrow().contains_key(&tag), "two commands have the tag {tag:#x}");
        if !self.hold(&header) {
            self.respond(&command, Err(Failure::QueueFull));
            return Ok(());
        }
        let (task, collector) = (Rc::new(Task::new(self.session.clone())), Some(Collector::new(&command, data)));
        self.has_order.set(self.has_order.get() || command.restricts_order());
        let mut pending = Pending { number: self.arrivals.replace(self.arrivals.get() + 1), command, task, collector };
        self.advance(&mut pending);
        self.commands.borrow_mut().insert(tag, pending);
        Ok(())
    }

    /// Data for a command that was aborted is dropped.
    fn add_data(self: &Rc<Self>, request: &Pdu) -> Result<()> {
        let mut commands = self.commands.borrow_mut();
        let Some(pending) = commands.get_mut(&request.header.field(TASK_TAG)) else { return Ok(()) };
        if let Some(collector) = &mut pending.collector {
            collector.add(request)?;
            self.advance(pending);
        }
        Ok(())
    }

    fn advance(self: &Rc<Self>, Pending { number, command, task, collector }: &mut Pending) {
        if let Some(complete) = collector.take_if(|collector| collector.is_complete()) {
            spawn_local(self.clone().execute(*number, *command, task.clone(), complete));
        } else if let Some(collector) = collector {
            self.with_sender(|sender| collector.request_more(command, sender));
        }
    }

    fn note_order(&self) {
        if self.has_order.get() {
            self.order_changed.notify_waiters();
        }
    }

    fn must_wait(&self, number: u64, command: &Command) -> bool {
        let is_behind = |other: &Pending| other.number < number && command.waits_for(&other.command);
        self.commands.borrow().values().any(is_behind) || command.cdb().is_long_read() && self.sender.borrow().is_full()
    }

    async fn execute(self: Rc<Self>, number: u64, command: Command, task: Rc<Task>, collected: Collector) {
        while self.has_order.get() && !task.is_given_up() && self.must_wait(number, &command) {
            self.order_changed.notified().await;
        }
        let Collector { data, is_damaged, .. } = collected;
        let request = Request { unit: &self.unit, task: &task, cdb: command.cdb(), data, offered: command.offered() };
        let response =
            if is_damaged { Err(DATA_LOST_IN_TRANSIT) } else { scsi::execute(request, command.0.lun()).await };
        self.commands.borrow_mut().remove(&command.0.field(TASK_TAG));
        if task.is_given_up() {
            self.release(&command.0);
            self.command_ended.notify_waiters();
        } else {
            self.respond(&command, response);
        }
        self.note_order();
    }

    fn respond(&self, command: &Command, response: Response) {
        self.release(&command.0);
        match response.map_err(|failure| (failure.status(), failure)) {
            Ok(data) => {
                self.with_sender(|sender| command.succeed(sender, &data));
                buffers::recycle(data);
            }
            Err((Some(status), failure)) => self.with_sender(|sender| command.fail(sender, status, failure)),
            Err((None, _)) => self.session.close(),
        }
    }
}

/// Task management.
impl Connection {
    fn manage(self: &Rc<Self>, request: Header) {
        let function = request.flags() & 0x7f;
        let refusal = match function {
            _ if !self.hold(&request) => Some(FUNCTION_REJECTED),
            ABORT_TASK | ABORT_TASK_SET | CLEAR_TASK_SET | UNIT_RESET if request.lun() != 0 => Some(NO_SUCH_LUN),
            ABORT_TASK | ABORT_TASK_SET | CLEAR_TASK_SET | UNIT_RESET | WARM_RESET | COLD_RESET => None,
            _ => Some(UNSUPPORTED_FUNCTION),
        };
        if let Some(code) = refusal {
            return self.end_management(&request, code);
        }
        let only = (function == ABORT_TASK).then(|| (request.field(20), request.field(32)));
        let (aborted, has_skipped) = self.abort(&request, only);
        let code = if only.is_some() && aborted.is_empty() && !has_skipped { NO_SUCH_TASK } else { FUNCTION_COMPLETE };
        let this = self.clone();
        spawn_local(async move {
            match function {
                CLEAR_TASK_SET => drop(this.unit.abort_all().await),
                UNIT_RESET | WARM_RESET | COLD_RESET => this.unit.reset().await,
                _ => {}
            }
            // The initiator reuses their tags after the response.
            let is_pending = |tag| this.commands.borrow().get(tag).is_some_and(|it| it.task.is_given_up());
            while aborted.iter().any(is_pending) && !mutant!("an abort does not wait for its command") {
                this.command_ended.notified().await;
            }
            this.end_management(&request, code);
            if function == COLD_RESET {
                this.unit.sessions().iter().for_each(|session| session.close());
            }
        });
    }

    /// Aborts the command with a tag and a number, or all. Returns the tags of those that had arrived, and whether
    /// there are others.
    fn abort(&self, request: &Header, only: Option<(u32, u32)>) -> (Vec<u32>, bool) {
        let mut aborted = Vec::new();
        self.commands.borrow_mut().retain(|tag, pending| {
            if only.is_some_and(|(wanted, _)| wanted != *tag) {
                return true;
            }
            aborted.push(*tag);
            pending.task.abort();
            if pending.collector.is_some() {
                self.release(&pending.command.0);
            }
            pending.collector.is_none()
        });
        self.note_order();
        let mut sender = self.sender.borrow_mut();
        let mut overtaken = sender.overtaken_by(request);
        overtaken.retain(|number| only.is_none_or(|(_, wanted)| wanted == *number && aborted.is_empty()));
        overtaken.iter().for_each(|number| sender.skip(*number));
        (aborted, !overtaken.is_empty())
    }

    fn end_management(&self, request: &Header, code: u8) {
        self.release(request);
        let response = Header::reply(MANAGEMENT + RESPONSE, FINAL, request).with_bytes(2, &[code]);
        self.with_sender(|sender| sender.respond(response, &[]));
    }
}
