//! The frames that the previous release sends, byte for byte.
//!
//! A line has the direction, the kind, the status, the length of the data, the header and the message. To record a new
//! release, run `the_frames_of_the_previous_release_are_still_sent` with `--nocapture`.

use super::*;

const RELEASED: &str = include_str!("../../../tests/compatibility/releases/0.4.0/frames.txt");

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn line(direction: &str, kind: u16, status: Status, meta: &[u8], data_len: usize) -> String {
    let header = FrameHeader::new(kind, 7, status, meta, data_len);
    let (header, meta) = (to_hex(header.as_bytes()), to_hex(meta));
    format!("{direction} {} {status:?} {data_len} {header} {meta}", kind & !REPLY_BIT).trim_end().to_string()
}

fn all_requests() -> Vec<(Request, usize)> {
    requests().into_iter().chain(version_requests().into_iter().map(|request| (request, 0))).collect()
}

fn all_replies() -> Vec<(u16, Reply, usize)> {
    let errors = (1..100).filter_map(Status::from_code).map(|status| (kind::WRITE, Reply::error(status, "why"), 0));
    let restoring = (kind::READ_RESTORING, Reply::read(vec![entry(1)]), BLOCK_SIZE);
    replies().into_iter().chain([restoring]).chain(errors).collect()
}

fn frames() -> Vec<String> {
    let request = |(request, data_len): (Request, usize)| {
        let mut meta = vec![];
        request.encode(&mut meta);
        line("request", request.kind(), Status::Ok, &meta, data_len)
    };
    let reply = |(kind, reply, data_len): (u16, Reply, usize)| {
        let mut meta = vec![];
        reply.encode(&mut meta);
        line("response", kind | REPLY_BIT, reply.status(), &meta, data_len)
    };
    let grant = line("grant", GRANT, Status::Ok, b"signed", 0);
    all_requests().into_iter().map(request).chain(all_replies().into_iter().map(reply)).chain([grant]).collect()
}

#[test]
fn the_frames_of_the_previous_release_are_still_sent() {
    let frames = frames();
    println!("{}", frames.join("\n"));
    for released in RELEASED.lines() {
        assert!(frames.iter().any(|frame| frame == released), "changed or removed: {released}");
    }
}

#[test]
fn the_frames_of_the_previous_release_keep_their_meaning() {
    for released in RELEASED.lines() {
        let fields: Vec<&str> = released.split(' ').collect();
        let header = FrameHeader::parse(&from_hex(fields[4])).unwrap();
        let meta = Bytes::from(from_hex(fields.get(5).unwrap_or(&"")));
        header.check_meta(&meta).unwrap();
        let (kind, data_len) = (header.kind.get(), header.data_len.get() as usize);
        let is_known = match fields[0] {
            "request" => all_requests().contains(&(Request::decode(kind, meta, data_len).unwrap(), data_len)),
            "response" => {
                let reply = Reply::decode(kind, header.status.get(), meta, data_len).unwrap();
                all_replies().contains(&(kind & !REPLY_BIT, reply, data_len))
            }
            _ => kind == GRANT,
        };
        assert!(is_known, "decoded differently: {released}");
    }
}
