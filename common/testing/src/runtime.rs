//! A deterministic executor on one thread with virtual time, and processes that can be killed and stopped.

mod queues;

use super::TestRng;
use levee_ports::Runtime;
use queues::{Place, ReadyList, Signal, Timers};
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

type Job = Pin<Box<dyn Future<Output = ()>>>;

/// What a clock's rate is given in.
const MILLION: u64 = 1_000_000;
/// Slot of the future that [`TestRuntime::run_until`] runs.
const MAIN: usize = usize::MAX;

/// Runs tasks in an order that its seed decides. Time stands still while anything can run and jumps
/// to the next timer when nothing can. Like glommio, `spawn` may poll the new task before it returns.
///
/// Clones are handles to the same process of the same executor. [`TestRuntime::process`] makes another process: its
/// tasks can be killed and stopped together, and its clock has a rate of its own.
#[derive(Clone)]
pub struct TestRuntime {
    world: Rc<World>,
    process: Rc<Process>,
}

struct World {
    /// Nanoseconds.
    now: Cell<u64>,
    next_id: Cell<u64>,
    tasks: RefCell<Vec<Option<Task>>>,
    free: RefCell<Vec<usize>>,
    timers: RefCell<Timers>,
    ready: ReadyList,
    rng: RefCell<TestRng>,
    polls: Cell<u64>,
    trace: Cell<u64>,
}

struct Process {
    killed: Cell<bool>,
    stopped: Cell<bool>,
    /// Woken while the process was stopped.
    held: RefCell<Vec<Place>>,
    /// How long a million of its seconds take.
    rate: u64,
}

struct Task {
    signal: Arc<Signal>,
    process: Rc<Process>,
    /// Away while it is polled.
    job: Option<(Job, Waker)>,
}

impl TestRuntime {
    /// An executor whose every choice follows from `seed`, and its first process.
    pub fn new(seed: u64) -> TestRuntime {
        levee_probe::set_simulated();
        let world = World {
            now: Cell::new(0),
            next_id: Cell::new(1),
            tasks: RefCell::default(),
            free: RefCell::default(),
            timers: RefCell::default(),
            ready: ReadyList::new(),
            rng: RefCell::new(TestRng::new(seed)),
            polls: Cell::new(0),
            trace: Cell::new(seed),
        };
        TestRuntime { world: Rc::new(world), process: Process::new(MILLION) }
    }

    /// Another process of the same executor. Its clock takes `1 + drift / 1,000,000` seconds for each of its own.
    pub fn process(&self, drift: i32) -> TestRuntime {
        let rate = MILLION.saturating_add_signed(drift.into()).max(1);
        TestRuntime { world: self.world.clone(), process: Process::new(rate) }
    }

    /// Drops every task of this process, wherever it waits. No other is begun.
    pub fn kill(&self) {
        self.process.killed.set(true);
        self.process.held.borrow_mut().clear();
        self.drop_tasks(|process| Rc::ptr_eq(process, &self.process));
    }

    /// Whether the process was not killed.
    pub fn is_alive(&self) -> bool {
        !self.process.killed.get()
    }

    /// Runs none of the tasks of this process until [`TestRuntime::go_on`]. Time goes on.
    pub fn stop(&self) {
        self.process.stopped.set(true);
    }

    /// Ends what [`TestRuntime::stop`] began.
    pub fn go_on(&self) {
        self.process.stopped.set(false);
        self.process.held.take().into_iter().for_each(|place| self.world.ready.push(place));
    }

    /// Whether the process is stopped.
    pub fn is_stopped(&self) -> bool {
        self.process.stopped.get()
    }

    /// Runs everything until `future` completes.
    ///
    /// # Panics
    /// If nothing can run any more and no timer is left: `future` would wait for ever.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.run_until(future, || false).expect("only `stop` ends a run early")
    }

    /// Like [`TestRuntime::block_on`], but gives up with `None` as soon as `stop` says so. It is
    /// asked after every poll. `future` is then dropped, as when its process dies.
    pub fn run_until<T>(&self, future: impl Future<Output = T>, stop: impl Fn() -> bool) -> Option<T> {
        let (mut future, mut output) = (std::pin::pin!(future), None);
        self.run_main(&mut |cx| future.as_mut().poll(cx).map(|value| output = Some(value)), &stop);
        output
    }

    /// Not generic, so that it is compiled once and not for each test.
    fn run_main(&self, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>, stop: &dyn Fn() -> bool) {
        let main = self.signal(MAIN);
        let waker = Waker::from(main.clone());
        waker.wake_by_ref();
        while !stop() {
            let Some(next) = self.next_ready() else {
                assert!(self.advance(), "deadlock: nothing can run, no timer is set, and the future is not done");
                continue;
            };
            if next.slot != MAIN {
                self.poll_task(next);
            } else if next == main.place {
                main.reset();
                if poll(&mut Context::from_waker(&waker)).is_ready() {
                    return;
                }
            }
        }
    }

    fn spawn_job(&self, job: Job) {
        if self.process.killed.get() {
            return;
        }
        let slot = self.world.free.borrow_mut().pop();
        let slot = slot.unwrap_or_else(|| {
            let mut tasks = self.world.tasks.borrow_mut();
            tasks.push(None);
            tasks.len() - 1
        });
        let signal = self.signal(slot);
        let at_once = self.world.rng.borrow_mut().one_in(2) && !self.process.stopped.get();
        if !at_once {
            signal.wake_by_ref();
        }
        let (place, job) = (signal.place, Some((job, Waker::from(signal.clone()))));
        self.world.tasks.borrow_mut()[slot] = Some(Task { signal, process: self.process.clone(), job });
        if at_once {
            self.poll_task(place);
        }
    }

    /// Runs everything for `time` of virtual time.
    pub fn run_for(&self, time: Duration) {
        self.block_on(self.sleep(time));
    }

    /// Drops every task of every process, as when the machine is switched off. A runtime holds tasks that hold it: call
    /// this at the end of a test that made tasks which never end.
    pub fn abort_all(&self) {
        self.drop_tasks(|_| true);
        let timers = std::mem::take(&mut *self.world.timers.borrow_mut());
        drop(timers);
    }

    /// Tasks that have not ended.
    pub fn task_count(&self) -> usize {
        self.world.tasks.borrow().iter().flatten().count()
    }

    /// How often tasks were polled: what a run costs.
    pub fn polls(&self) -> u64 {
        self.world.polls.get()
    }

    /// A hash over everything that ran, and when: equal for equal runs.
    pub fn trace(&self) -> u64 {
        self.world.trace.get()
    }

    /// Makes something else part of [`TestRuntime::trace`].
    pub fn note(&self, what: u64) {
        self.world.note(what);
    }

    fn drop_tasks(&self, of: impl Fn(&Rc<Process>) -> bool) {
        let mut gone = vec![];
        for (slot, task) in self.world.tasks.borrow_mut().iter_mut().enumerate() {
            if task.as_ref().is_some_and(|t| of(&t.process)) {
                gone.extend(task.take());
                self.world.free.borrow_mut().push(slot);
            }
        }
        // What is dropped may wake others, or try to begin more.
        drop(gone);
    }

    fn next_ready(&self) -> Option<Place> {
        self.world.ready.take(&mut self.world.rng.borrow_mut())
    }

    /// Jumps to the next timer, if there is one.
    fn advance(&self) -> bool {
        let Some((at, waker)) = self.world.timers.borrow_mut().pop() else { return false };
        self.world.now.set(at.max(self.world.now.get()));
        waker.wake();
        true
    }

    fn poll_task(&self, place: Place) {
        let ((mut job, waker), process) = {
            let mut tasks = self.world.tasks.borrow_mut();
            let Some(task) = tasks[place.slot].as_mut().filter(|t| t.signal.place == place) else { return };
            if task.process.stopped.get() {
                return task.process.held.borrow_mut().push(place);
            }
            task.signal.reset();
            let Some(job) = task.job.take() else { return };
            (job, task.process.clone())
        };
        self.world.note(place.id);
        self.world.polls.set(self.world.polls.get() + 1);
        let pending = job.as_mut().poll(&mut Context::from_waker(&waker)).is_pending();
        let mut tasks = self.world.tasks.borrow_mut();
        let task = tasks[place.slot].as_mut().filter(|t| t.signal.place == place);
        match task {
            Some(task) if pending && !process.killed.get() => task.job = Some((job, waker)),
            Some(_) => {
                let gone = tasks[place.slot].take();
                self.world.free.borrow_mut().push(place.slot);
                drop(tasks);
                drop((gone, job));
            }
            None => {
                drop(tasks);
                drop(job);
            }
        }
    }

    fn signal(&self, slot: usize) -> Arc<Signal> {
        self.world.ready.signal(Place { slot, id: self.fresh_id() })
    }

    fn fresh_id(&self) -> u64 {
        let id = self.world.next_id.get();
        self.world.next_id.set(id + 1);
        id
    }
}

impl Process {
    fn new(rate: u64) -> Rc<Process> {
        Rc::new(Process { killed: Cell::new(false), stopped: Cell::new(false), held: RefCell::default(), rate })
    }

    /// From its clock to the world's. Rounded up: who sleeps finds no less passed on its own clock, however short it
    /// was.
    fn real(&self, nanos: u64) -> u64 {
        (nanos / MILLION).saturating_mul(self.rate).saturating_add((nanos % MILLION * self.rate).div_ceil(MILLION))
    }
}

impl World {
    fn note(&self, what: u64) {
        let mixed = (self.trace.get() ^ what).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ self.now.get();
        self.trace.set(mixed.rotate_left(23));
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX / 4)
}

impl Runtime for TestRuntime {
    fn now(&self) -> Duration {
        let (now, rate) = (self.world.now.get(), self.process.rate);
        match rate {
            MILLION => Duration::from_nanos(now),
            _ if now <= u64::MAX / MILLION => Duration::from_nanos(now * MILLION / rate),
            _ => Duration::from_nanos((u128::from(now) * u128::from(MILLION) / u128::from(rate)) as u64),
        }
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> {
        let at = self.world.now.get().saturating_add(self.process.real(nanos(time)));
        Sleep { world: self.world.clone(), at, id: self.fresh_id(), set: false }
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.spawn_job(Box::pin(task));
    }
}

struct Sleep {
    world: Rc<World>,
    at: u64,
    id: u64,
    set: bool,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.world.now.get() >= self.at {
            return Poll::Ready(());
        }
        self.world.timers.borrow_mut().set(self.at, self.id, cx.waker());
        self.set = true;
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if self.set {
            self.world.timers.borrow_mut().cancel(self.at, self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trace(seed: u64) -> (u64, Vec<(u64, u64)>) {
        let rt = TestRuntime::new(seed);
        let log = Rc::new(RefCell::new(Vec::new()));
        for task in 0..8u64 {
            let (rt2, log) = (rt.clone(), log.clone());
            rt.spawn(async move {
                for step in 0..3 {
                    rt2.sleep(Duration::from_millis(step * (task % 3))).await;
                    log.borrow_mut().push((task, rt2.now().as_millis() as u64));
                }
            });
        }
        rt.run_for(Duration::from_secs(1));
        assert_eq!(rt.task_count(), 0);
        (rt.trace(), log.take())
    }

    #[test]
    fn a_seed_repeats_and_time_is_virtual() {
        assert_eq!(trace(7), trace(7));
        assert_ne!(trace(7), trace(8));
        assert!(trace(1).1.contains(&(2, 6)));
    }

    #[test]
    fn stop_and_abort_end_a_run() {
        let rt = TestRuntime::new(1);
        let rt2 = rt.clone();
        rt.spawn(async move {
            loop {
                rt2.sleep(Duration::from_millis(1)).await;
            }
        });
        let at = rt.clone();
        assert_eq!(rt.run_until(std::future::pending::<()>(), || at.now() > Duration::from_secs(1)), None);
        rt.abort_all();
        assert_eq!(rt.task_count(), 0);
    }

    /// Counts its steps, one per millisecond of its own clock.
    fn ticking(rt: &TestRuntime) -> Rc<Cell<u32>> {
        let (steps, rt2) = (Rc::new(Cell::new(0)), rt.clone());
        let counter = steps.clone();
        rt.spawn(async move {
            loop {
                rt2.sleep(Duration::from_millis(1)).await;
                counter.set(counter.get() + 1);
            }
        });
        steps
    }

    #[test]
    fn a_process_is_stopped_and_killed_alone() {
        let rt = TestRuntime::new(1);
        let (one, other) = (rt.process(0), rt.process(0));
        let (ones, others) = (ticking(&one), ticking(&other));
        one.stop();
        rt.run_for(Duration::from_millis(10));
        assert_eq!((ones.get(), others.get() > 5), (0, true));
        one.go_on();
        other.kill();
        let before = others.get();
        other.spawn(async { panic!("a killed process begins nothing") });
        rt.run_for(Duration::from_millis(10));
        assert_eq!((ones.get() > 5, others.get()), (true, before));
        rt.abort_all();
    }

    #[test]
    fn clocks_drift() {
        let rt = TestRuntime::new(1);
        let (fast, slow) = (rt.process(-100_000), rt.process(100_000));
        let (fasts, slows) = (ticking(&fast), ticking(&slow));
        rt.run_for(Duration::from_secs(1));
        assert!(fasts.get() > 1090 && slows.get() < 920, "{} {}", fasts.get(), slows.get());
        assert!(fast.now() > rt.now() && slow.now() < rt.now());
        rt.abort_all();
    }

    #[test]
    fn a_sleep_takes_its_time_on_every_clock() {
        let rt = TestRuntime::new(1);
        for drift in [-300_000, -1, 0, 1, 300_000] {
            let process = rt.process(drift);
            for nanos in [1, 2, 3, 1000, 999_999] {
                let (begun, time) = (process.now(), Duration::from_nanos(nanos));
                rt.run_until(process.sleep(time), || false).expect("an end");
                assert!(process.now() - begun >= time, "{drift} {nanos}");
            }
        }
    }
}
