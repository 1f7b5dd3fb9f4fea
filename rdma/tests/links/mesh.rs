//! Links between the cores of one process.

use crate::common::*;
use glommio::timer::sleep;
use levee_buffer::Bytes;
use levee_proto::NodeId;
use levee_proto::wire::{Request, Status};
use levee_rdma::{Client, ClientLimits, Mesh, MeshEndpoint, Responder, ServerLimits, Service};
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

/// The number and status of each completed call; no status if the link failed.
type Outcomes = Rc<RefCell<Vec<(u32, Option<Status>)>>>;

fn call_all(client: &Client, numbers: Range<u32>) -> Outcomes {
    let outcomes = Outcomes::default();
    for n in numbers {
        let outcomes = outcomes.clone();
        client.call(numbered(n), Bytes::new(), move |response| {
            outcomes.borrow_mut().push((n, response.ok().map(|(reply, _)| reply.status())));
        });
    }
    assert!(outcomes.borrow().is_empty(), "a callback ran inside its call");
    outcomes
}

async fn expect(outcomes: &Outcomes, numbers: Range<u32>, status: Option<Status>) {
    until(|| outcomes.borrow().len() >= numbers.len()).await;
    assert_eq!(outcomes.take(), numbers.map(|n| (n, status)).collect::<Vec<_>>());
}

fn join(mesh: &Mesh, core: u16, service: Rc<dyn Service>) -> MeshEndpoint {
    mesh.join(CALLER, core, service, patient()).unwrap()
}

/// A mesh of two cores, its core 0, and the link from there to core 1.
fn first_core(limits: ClientLimits) -> (Mesh, MeshEndpoint, Client) {
    let mesh = Mesh::new(2).unwrap();
    let endpoint = mesh.join(CALLER, 0, Rc::new(Echo::default()), limits).unwrap();
    let client = endpoint.clients().remove(1);
    (mesh, endpoint, client)
}

fn short_timeout() -> ClientLimits {
    ClientLimits { tick: Duration::from_millis(20), ..ClientLimits::default() }
}

#[test]
fn four_threads_call_each_other_in_order() {
    const CALLS: u32 = 5000;
    let (mesh, barrier) = (Mesh::new(4).unwrap(), Arc::new(Barrier::new(4)));
    let numbers = |core: u16| u32::from(core) * CALLS..u32::from(core + 1) * CALLS;
    let threads = [0, 1, 2, 3].map(|core| {
        let (mesh, barrier) = (mesh.clone(), barrier.clone());
        let main = move || async move {
            let service = Rc::new(Echo::default());
            let endpoint = join(&mesh, core, service.clone());
            barrier.wait();
            for outcomes in Vec::from_iter(endpoint.clients().iter().map(|client| call_all(client, numbers(core)))) {
                expect(&outcomes, numbers(core), Some(Status::Ok)).await;
            }
            until(|| service.seen.borrow().len() == 4 * CALLS as usize).await;
            for sent in (0..4).map(numbers) {
                assert!(service.seen.borrow().iter().copied().filter(|n| sent.contains(n)).eq(sent.clone()));
            }
        };
        std::thread::spawn(|| run(main))
    });
    threads.into_iter().for_each(|thread| thread.join().unwrap());
}

#[test]
fn round_trips_do_not_wait_for_the_reactor() {
    const CALLS: usize = 2000;
    run(|| async {
        let (mesh, _first, client) = first_core(patient());
        let main = move || async move {
            let service = Rc::new(Echo::default());
            let _second = join(&mesh, 1, service.clone());
            until(|| service.seen.borrow().len() == CALLS).await;
        };
        let thread = std::thread::spawn(|| run(main));
        until(|| client.is_up()).await;
        let calls = levee_reactor::spawn_local(async move {
            let mut prompt = 0;
            for n in 0..CALLS as u32 {
                let start = Instant::now();
                assert_eq!(client.request(numbered(n), Bytes::new()).await.unwrap().0, echo(n));
                prompt += usize::from(start.elapsed() < levee_reactor::REACTOR_PAUSE / 5);
            }
            prompt
        });
        // The share is low because a loaded machine delays many of them.
        assert!(calls.await > CALLS / 20);
        thread.join().unwrap();
    });
}

#[test]
fn data_is_not_copied() {
    struct Mirror;
    impl Service for Mirror {
        fn handle(&self, _from: NodeId, _request: Request, data: Bytes, reply: Responder) {
            reply.send(echo(0), data);
        }
    }
    run(|| async {
        let (mesh, _first, client) = first_core(patient());
        let (_second, data) = (join(&mesh, 1, Rc::new(Mirror)), Bytes::from(vec![7; 4096]));
        assert_eq!(client.request(numbered(0), data.clone()).await.unwrap().1.as_ptr(), data.as_ptr());
    });
}

#[test]
fn callbacks_can_call_again_without_starving_timers() {
    fn again(client: Client) {
        client.clone().call(numbered(0), Bytes::new(), |response| response.map_or((), |_| again(client)));
    }
    run(|| async {
        let ((mesh, _first, client), service) = (first_core(patient()), Rc::new(Echo::default()));
        let _second = join(&mesh, 1, service.clone());
        again(client);
        until(|| service.seen.borrow().len() > 2000).await;
    });
}

#[test]
fn a_slow_service_gets_a_bounded_number_of_requests_and_does_not_time_out() {
    run(|| async {
        let ((mesh, _first, client), service) = (first_core(short_timeout()), Rc::new(Hold::default()));
        let _second = join(&mesh, 1, service.clone());
        let outcomes = call_all(&client, 0..1000);
        drop(client);
        sleep(short_timeout().tick * 20).await;
        while outcomes.borrow().len() < 1000 {
            drop(service.held.take());
            sleep(Duration::from_millis(1)).await;
        }
        expect(&outcomes, 0..1000, Some(Status::Unavailable)).await;
        assert_eq!(service.most.get(), ServerLimits::default().max_requests as usize / 2, "half for one disk");
    });
}

#[test]
fn calls_fail_until_the_core_has_joined() {
    run(|| async {
        let ((mesh, _first, client), service) = (first_core(patient()), Rc::new(Echo::default()));
        expect(&call_all(&client, 0..300), 0..300, None).await;
        assert!(!client.is_up());
        let _second = join(&mesh, 1, service.clone());
        expect(&call_all(&client, 300..301), 300..301, Some(Status::Ok)).await;
        assert_eq!(*service.seen.borrow(), [300]);
        assert!([1, 2].iter().all(|core| mesh.join(CALLER, *core, service.clone(), patient()).is_err()));
    });
}

#[test]
fn calls_fail_once_when_either_core_stops() {
    for stopping in [0, 1] {
        run(move || async move {
            let ((mesh, first, client), service) = (first_core(patient()), Rc::new(Hold::default()));
            let mut endpoints = vec![first, join(&mesh, 1, service.clone())];
            let outcomes = call_all(&client, 0..300);
            until(|| service.held() > 0).await;
            endpoints.remove(stopping);
            service.answer_backwards();
            expect(&outcomes, 0..300, None).await;
            expect(&call_all(&client, 0..2), 0..2, None).await;
            assert!(outcomes.borrow().is_empty() && !client.is_up());
        });
    }
}

#[test]
fn a_hung_core_times_out_and_runs_abandoned_requests_first_when_it_resumes() {
    run(|| async {
        let (mesh, _first, client) = first_core(ClientLimits::default());
        let (resume, resumed) = std::sync::mpsc::channel();
        let main = move || async move {
            let service = Rc::new(Echo::default());
            let _second = join(&mesh, 1, service.clone());
            resumed.recv().unwrap();
            until(|| service.seen.borrow().contains(&9)).await;
            service.seen.take()
        };
        let thread = std::thread::spawn(|| run(main));
        until(|| client.is_up()).await;
        expect(&call_all(&client, 0..3), 0..3, None).await;
        expect(&call_all(&client, 3..6), 3..6, None).await;
        resume.send(()).unwrap();
        // Without yielding, so that the late responses arrive after the next call has reused a slot.
        while !client.is_up() {
            std::thread::sleep(Duration::from_millis(1));
        }
        assert_eq!(client.request(numbered(9), Bytes::new()).await.unwrap().0, echo(9));
        assert_eq!(thread.join().unwrap(), [0, 1, 2, 9]);
    });
}
