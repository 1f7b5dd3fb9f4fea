//! The general path of a request: it waits for its volume's turn, and each of its pieces is a task.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;

use levee_proto::BLOCK_SIZE;
use vm_memory::{GuestAddress, GuestAddressSpace};

use super::{Outcome, Queue};
use crate::copy;
use crate::device::{Answered, Arrival, BlockDevice, IoError};
use crate::fair::{Cost, Work};
use crate::limits::PIECE_LEN;
use crate::request::{Operation, Piece, Request};

/// A request that was taken from the ring and is neither completed nor left to the next daemon.
struct Job<D: BlockDevice> {
    queue: Rc<Queue<D>>,
    head: u16,
    status_at: GuestAddress,
    /// As the guest asked for it.
    operation: Operation,
    arrival: Arrival,
    /// What has not begun.
    rest: RefCell<Option<Piece>>,
    /// Pieces that the disk has.
    running: Cell<usize>,
    has_begun: Cell<bool>,
    is_paid: bool,
    outcome: Cell<Outcome>,
}

impl<D: BlockDevice> Job<D> {
    fn new(queue: &Rc<Queue<D>>, head: u16, request: Request, arrival: Arrival, is_paid: bool) -> Rc<Self> {
        let Request { piece, status_at } = request;
        let operation = piece.operation;
        let (rest, running, outcome) = (RefCell::new(Some(piece)), Cell::new(0), Cell::new(Ok(0)));
        Rc::new(Job {
            queue: queue.clone(),
            head,
            status_at,
            operation,
            arrival,
            rest,
            running,
            has_begun: Cell::new(false),
            is_paid,
            outcome,
        })
    }

    /// Notes how a piece, or the wish to begin one, has ended; answers the request if it was the last.
    fn ended(&self, outcome: Outcome) {
        let all = match (self.outcome.get(), outcome) {
            (Ok(before), Ok(more)) => Ok(before + more),
            // What is not completed goes to the next daemon, whatever else has happened to it.
            (Err(IoError::Stopped), _) | (_, Err(IoError::Stopped)) => Err(IoError::Stopped),
            (Err(IoError::Failed), _) | (_, Err(IoError::Failed)) => Err(IoError::Failed),
            (Err(IoError::NoSpace), _) | (_, Err(IoError::NoSpace)) => Err(IoError::NoSpace),
        };
        self.outcome.set(all);
        if all.is_err() {
            self.rest.take();
        }
        if self.is_over() {
            let queue = &self.queue;
            queue.ended(&queue.ring.memory.memory(), self.head, self.status_at, &self.operation, all);
            queue.publish.set();
        }
    }

    fn is_over(&self) -> bool {
        self.running.get() == 0 && self.rest.borrow().is_none()
    }
}

impl<D: BlockDevice> Work for Job<D> {
    fn cost(&self) -> Option<Cost> {
        self.rest.borrow().as_ref().and_then(|rest| rest.cost(PIECE_LEN))
    }

    fn has_begun(&self) -> bool {
        self.has_begun.get()
    }

    fn is_paid(&self) -> bool {
        self.is_paid
    }

    fn begin(self: Rc<Self>) {
        let Some(mut piece) = self.rest.take() else { return };
        self.has_begun.set(true);
        let cost = piece.cost(PIECE_LEN);
        self.rest.replace(piece.split_off(PIECE_LEN));
        self.running.set(self.running.get() + 1);
        levee_reactor::spawn(async move {
            let queue = self.queue.clone();
            let outcome = {
                let work = pin!(queue.carry_out(&piece, self.arrival));
                queue.cancel.unless_cancelled(work).await
            };
            self.running.set(self.running.get() - 1);
            self.ended(outcome.unwrap_or(Err(IoError::Stopped)));
            if let Some(cost) = cost {
                queue.share.release(cost);
            }
        });
    }

    fn is_left(&self) -> bool {
        self.queue.is_left()
    }

    fn forget(&self) {
        // One whose last piece has failed is only waiting to be taken out.
        if self.rest.borrow().is_some() {
            self.ended(Err(IoError::Stopped));
        }
    }
}

impl<D: BlockDevice> Queue<D> {
    #[inline(never)]
    pub(super) fn start_job(self: &Rc<Self>, head: u16, request: Request, arrival: Arrival, is_paid: bool) {
        self.share.submit(Job::new(self, head, request, arrival, is_paid));
    }

    async fn carry_out(&self, piece: &Piece, arrival: Arrival) -> Outcome {
        match piece.operation {
            Operation::Read { len: 0, .. } | Operation::Write { len: 0, .. } => Ok(0),
            Operation::Discard { len: 0, .. } | Operation::WriteZeroes { len: 0, .. } => Ok(0),
            Operation::Read { offset, len } => self.read(piece, offset, len, arrival).await,
            Operation::Write { offset, len } => self.write(piece, offset, len, arrival).await,
            Operation::Flush => self.device.flush().await.map(|()| 0),
            Operation::Discard { offset, len } => self.device.discard(offset, len).await.map(|()| 0),
            Operation::WriteZeroes { offset, len, unmap } => {
                self.device.write_zeroes(offset, len, unmap).await.map(|()| 0)
            }
            Operation::GetId => self.copy_to_guest(piece, || {
                copy::scatter_serial(&self.ring.memory.memory(), &piece.data, &self.device.id())
            }),
        }
    }

    async fn read(&self, piece: &Piece, offset: u64, len: usize, arrival: Arrival) -> Outcome {
        let (begun, trace) = (self.device.now(), D::Trace::default());
        let data = self.device.read(offset, len, &trace).await?;
        // Reading the clock would add a noticeable share to the copy of a single block.
        let returned = (len > BLOCK_SIZE).then(|| self.device.now());
        let copied = self.copy_to_guest(piece, || copy::scatter(&self.ring.memory.memory(), &piece.data, &data))?;
        let done = self.device.now();
        let returned = returned.unwrap_or(done);
        self.device.answered(&Answered { is_write: false, offset, len, arrival, begun, returned, done }, &trace);
        Ok(copied)
    }

    async fn write(&self, piece: &Piece, offset: u64, len: usize, arrival: Arrival) -> Outcome {
        let (begun, trace) = (self.device.now(), D::Trace::default());
        let (data, crcs) = self.copy_from_guest(&self.ring.memory.memory(), piece, offset, len, None)?;
        self.device.write(offset, data, crcs, &trace).await?;
        let done = self.device.now();
        self.device.answered(&Answered { is_write: true, offset, len, arrival, begun, returned: done, done }, &trace);
        Ok(0)
    }
}
