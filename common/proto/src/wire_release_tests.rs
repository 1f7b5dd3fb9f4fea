//! The frames that released programs send, byte for byte.
//!
//! A line has the direction, the kind, the status, the length of the data, the header and the message. To record a new
//! release, run `the_frames_of_each_release_are_still_sent` with `--nocapture`.

use super::*;

const RELEASES: [&str; 2] = [
    include_str!("../../../tests/compatibility/releases/0.2.0/frames.txt"),
    include_str!("../../../tests/compatibility/releases/0.3.0/frames.txt"),
];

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
    let after_version_2 = [
        Request::Hello(Hello { versions: Versions { oldest: 2, newest: 4 }, ..hello() }),
        Request::Create { target: target(), adopted: true, index: Some(5) },
    ];
    requests()
        .into_iter()
        .chain(version_requests().into_iter().chain(after_version_2).map(|request| (request, 0)))
        .collect()
}

fn all_replies() -> Vec<(u16, Reply, usize)> {
    let errors = (1..100).filter_map(Status::from_code).map(|status| (kind::WRITE, Reply::error(status, "why"), 0));
    let restoring = (kind::READ_RESTORING, Reply::read(vec![entry(1)]), BLOCK_SIZE);
    let shards = Some(FencedShards { here: 2, total: 5 });
    let after_version_2 = [
        (kind::HELLO, Reply::Hello { max_requests: 1, max_bytes: 2, ticket: Ticket(3), version: 4 }, 0),
        (kind::FENCE, Reply::Fenced { disks: vec![DiskId(1), DiskId(2)], gaps: vec![DiskId(2)], shards }, 0),
    ];
    replies().into_iter().chain([restoring]).chain(errors).chain(after_version_2).collect()
}

/// The hello of version 2 and its response are listed without extensions, as release 0.2.0 sends them.
fn frames() -> Vec<String> {
    let request = |(request, data_len): (Request, usize)| {
        let mut meta = vec![];
        request.encode(&mut meta);
        meta.truncate(if request == Request::Hello(hello()) { BARE_HELLO_LEN } else { usize::MAX });
        line("request", request.kind(), Status::Ok, &meta, data_len)
    };
    let reply = |(kind, reply, data_len): (u16, Reply, usize)| {
        let mut meta = vec![];
        reply.encode(&mut meta);
        meta.truncate(if matches!(reply, Reply::Hello { version: 2, .. }) { 16 } else { usize::MAX });
        line("response", kind | REPLY_BIT, reply.status(), &meta, data_len)
    };
    let grant = line("grant", GRANT, Status::Ok, b"signed", 0);
    all_requests().into_iter().map(request).chain(all_replies().into_iter().map(reply)).chain([grant]).collect()
}

#[test]
fn the_frames_of_each_release_are_still_sent() {
    let frames = frames();
    println!("{}", frames.join("\n"));
    for released in RELEASES.iter().flat_map(|release| release.lines()) {
        assert!(frames.iter().any(|frame| frame == released), "changed or removed: {released}");
    }
}

#[test]
fn the_frames_of_each_release_keep_their_meaning() {
    for released in RELEASES.iter().flat_map(|release| release.lines()) {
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

#[test]
fn a_hello_only_adds_extensions_that_older_releases_skip() {
    let (mut request, mut response) = (vec![], vec![]);
    Request::Hello(Hello { versions: Versions { oldest: 2, newest: 5 }, ..hello() }).encode(&mut request);
    Reply::Hello { max_requests: 1, max_bytes: 2, ticket: Ticket(3), version: 4 }.encode(&mut response);
    assert_eq!(to_hex(&request[BARE_HELLO_LEN..]), "0081040002000500");
    assert_eq!(to_hex(&response[16..]), "0081040004000400");
}

#[test]
fn a_creation_names_its_index_only_from_version_3_on() {
    let create = |index| Request::Create { target: target(), adopted: true, index };
    let sent = |mut request: Request, version| {
        let mut meta = vec![];
        request.downgrade(version);
        request.encode(&mut meta);
        meta
    };
    assert_eq!(sent(create(Some(5)), 2), sent(create(None), 3));
    assert_eq!(sent(create(Some(5)), 3), [sent(create(None), 3), vec![5, 0, 0, 0]].concat());
    let received = |index| Request::decode(kind::CREATE, sent(create(Some(index)), 3).into(), 0);
    assert_eq!(received(5), Ok(create(Some(5))));
    assert_eq!(received(1 << 24), Err(Malformed("chunk index")));
}
