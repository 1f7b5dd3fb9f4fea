//! Peers that speak other versions of the protocol.

use crate::common::*;
use levee_buffer::Bytes;
use levee_proto::callers::Ticket;
use levee_proto::wire::{BUNDLE, FrameHeader, HEADER_LEN, HELLO, Hello, REPLY_BIT, Reply, Request, Status, Versions};
use levee_rdma::{Client, LinkError};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::rc::Rc;
use zerocopy::IntoBytes;

/// Bytes of the extension that carries the versions.
const EXTENSION_LEN: usize = 8;

fn frame(version: u16, kind: u16, id: u64, meta: &[u8]) -> Vec<u8> {
    let mut header = FrameHeader::new(kind, id, Status::Ok, meta, 0);
    header.version = version.into();
    header.header_crc = crc32c::crc32c(&header.as_bytes()[..HEADER_LEN - 4]).into();
    [header.as_bytes(), meta].concat()
}

fn read_frame(stream: &mut TcpStream) -> (FrameHeader, Bytes) {
    let mut header = [0; HEADER_LEN];
    stream.read_exact(&mut header).expect("a header");
    let header = FrameHeader::parse(&header).expect("a valid header");
    let mut meta = vec![0; header.meta_len.get() as usize];
    stream.read_exact(&mut meta).expect("a message");
    (header, meta.into())
}

/// The server's response to a hello that offers these versions; `None` offers nothing.
fn response_to(frame_version: u16, offer: Option<Versions>) -> Reply {
    let versions = offer.unwrap_or(Versions::IMPLIED);
    let mut meta = vec![];
    Request::Hello(Hello { cluster: cluster(), caller: caller(), to: SERVER, core: 3, versions }).encode(&mut meta);
    meta.truncate(meta.len() - if offer.is_none() { EXTENSION_LEN } else { 0 });
    run(move || async move {
        let server = serve(Rc::new(Echo::default())).await;
        let address = server.local_addr();
        let peer = std::thread::spawn(move || {
            let mut stream = TcpStream::connect(address).expect("it listens");
            stream.write_all(&frame(frame_version, HELLO, 0, &meta)).expect("sent");
            let (header, meta) = read_frame(&mut stream);
            Reply::decode(header.kind.get(), header.status.get(), meta, 0).expect("a response")
        });
        until(|| peer.is_finished()).await;
        peer.join().expect("no panic")
    })
}

/// The result of a request to a server that chooses this version; `None` names none.
fn request_to(frame_version: u16, choice: Option<u16>) -> Result<Reply, LinkError> {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("its address");
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a client");
        read_frame(&mut stream);
        let mut meta = vec![];
        let version = choice.unwrap_or(2);
        Reply::Hello { max_requests: 8, max_bytes: 1 << 20, ticket: Ticket(1), version }.encode(&mut meta);
        meta.truncate(meta.len() - if choice.is_none() { EXTENSION_LEN } else { 0 });
        stream.write_all(&frame(frame_version, HELLO | REPLY_BIT, 0, &meta)).expect("sent");
        while stream.peek(&mut [0]).is_ok_and(|len| len > 0) {
            let (header, _) = read_frame(&mut stream);
            if header.kind.get() == numbered(7).kind() {
                let mut meta = vec![];
                echo(7).encode(&mut meta);
                stream.write_all(&frame(2, header.kind.get() | REPLY_BIT, header.id.get(), &meta)).expect("sent");
            }
        }
    });
    run(move || async move { Ok(Client::remote(config(address)).request(numbered(7), Bytes::new()).await?.0) })
}

#[test]
fn a_server_chooses_the_newest_common_version() {
    for offer in [Versions::SUPPORTED, Versions { oldest: 2, newest: 4 }, Versions { oldest: 1, newest: 9 }] {
        assert!(matches!(response_to(2, Some(offer)), Reply::Hello { version: 4, .. }), "{offer:?}");
    }
}

#[test]
fn a_server_reports_a_version_mismatch() {
    for (frame_version, offer, cause) in [
        (2, Some(Versions { oldest: 8, newest: 9 }), "written by a newer Levee (protocol 8 to 9)"),
        (9, None, "written by a newer Levee"),
        (2, Some(Versions { oldest: 2, newest: 3 }), "speaks link protocol 2 to 3,"),
        (2, None, "speaks link protocol 2,"),
        (1, None, "written by an older Levee"),
    ] {
        let Reply::Error { detail, .. } = response_to(frame_version, offer) else { panic!("accepted: {cause}") };
        assert!(detail.starts_with("version mismatch") && detail.contains(cause), "{detail}");
    }
}

#[test]
fn a_client_works_with_a_server_that_chooses_its_version() {
    assert_eq!(request_to(2, Some(4)), Ok(echo(7)));
}

#[test]
fn a_client_reports_a_version_mismatch() {
    for (frame_version, choice) in [(2, Some(9)), (2, Some(3)), (2, None), (9, None), (1, None)] {
        let error = request_to(frame_version, choice).expect_err("no link").to_string();
        assert!(error.contains("version mismatch"), "{error}");
    }
}

#[test]
fn a_client_enters_with_a_frame_of_its_own_and_then_bundles() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("its address");
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a client");
        read_frame(&mut stream);
        let mut meta = vec![];
        Reply::Hello { max_requests: 8, max_bytes: 1 << 20, ticket: Ticket(1), version: 4 }.encode(&mut meta);
        stream.write_all(&frame(2, HELLO | REPLY_BIT, 0, &meta)).expect("sent");
        assert_eq!(read_frame(&mut stream).0.kind.get(), Request::Enter { ticket: Ticket(1) }.kind());
        assert_eq!(read_frame(&mut stream).0.kind.get(), BUNDLE);
    });
    run(move || async move {
        let client = Client::remote(config(address));
        (0..3).for_each(|number| client.call(numbered(number), Bytes::new(), drop));
        until(|| server.is_finished()).await;
        server.join().expect("no panic")
    })
}
