//! The options with which an authenticated client looks at exports and chooses one. Only the choice attaches a volume.

use super::exports::Exports;
use super::handshake::{Client, OPT_ABORT, OPT_EXPORT_NAME, OPT_STARTTLS, REP_ACK, REP_ERROR};
use super::in_use::InUse;
use super::resize::Resizer;
use super::status::{ALLOCATION, DIRTY_BITMAP, Status};
use super::transmit::{CAN_RESIZE, Extensions, export_flags};
use crate::limits::{BLOCK, MAX_CONTEXTS, MAX_PAYLOAD, SECTOR};
use bytes::{Buf, BufMut};
use std::rc::Rc;

const OPT_LIST: u32 = 3;
const OPT_INFO: u32 = 6;
pub const OPT_GO: u32 = 7;
const OPT_STRUCTURED_REPLY: u32 = 8;
const OPT_LIST_META_CONTEXT: u32 = 9;
const OPT_SET_META_CONTEXT: u32 = 10;
const REP_SERVER: u32 = 2;
pub const REP_INFO: u32 = 3;
const REP_META_CONTEXT: u32 = 4;
const ERR_UNSUPPORTED: u32 = REP_ERROR + 1;
const ERR_INVALID: u32 = REP_ERROR + 3;
const ERR_UNKNOWN: u32 = REP_ERROR + 6;
const ERR_TOO_BIG: u32 = REP_ERROR + 9;
pub const INFO_EXPORT: u16 = 0;
const INFO_BLOCK_SIZE: u16 = 3;
const PADDING: usize = 124;

/// What a client has settled on.
pub struct Chosen {
    pub in_use: Rc<InUse>,
    pub extensions: Extensions,
}

/// An error code and its message.
struct Refusal(u32, String);

impl From<anyhow::Error> for Refusal {
    fn from(error: anyhow::Error) -> Refusal {
        Refusal(ERR_UNKNOWN, format!("{error:#}"))
    }
}

fn invalid() -> Refusal {
    Refusal(ERR_INVALID, "the option is malformed, or not allowed at this point".into())
}

/// Types and contents of the replies before the acknowledgement.
type Replies = Result<Vec<(u32, Vec<u8>)>, Refusal>;

struct Negotiation<'a> {
    exports: &'a Exports,
    structured: bool,
    status: Option<Status>,
    chosen: Option<Chosen>,
}

/// `None` if the client leaves without an export.
pub async fn negotiate(client: &mut Client, exports: &Exports) -> anyhow::Result<Option<Chosen>> {
    let mut state = Negotiation { exports, structured: false, status: None, chosen: None };
    while state.chosen.is_none() {
        let (option, data) = client.next_option().await?;
        match option {
            OPT_ABORT => return client.reply(REP_ACK, &[]).await.map(|()| None),
            OPT_EXPORT_NAME => {
                let mut reply = state.export(str::from_utf8(&data)?, true).await?;
                reply.put_bytes(0, if client.wants_padding { PADDING } else { 0 });
                client.send(&reply).await?;
            }
            _ => match state.answer(option, &data).await {
                Ok(replies) => {
                    for (kind, data) in replies {
                        client.reply(kind, &data).await?;
                    }
                    client.reply(REP_ACK, &[]).await?;
                }
                Err(Refusal(code, message)) => client.reply(code, message.as_bytes()).await?,
            },
        }
    }
    Ok(state.chosen)
}

impl Negotiation<'_> {
    async fn answer(&mut self, option: u32, data: &[u8]) -> Replies {
        match option {
            OPT_LIST if data.is_empty() => {
                let names = self.exports.catalog.list().await?;
                Ok(names.iter().map(|name| (REP_SERVER, numbered(name.len(), name))).collect())
            }
            OPT_STRUCTURED_REPLY if data.is_empty() => {
                self.structured = true;
                Ok(Vec::new())
            }
            OPT_INFO | OPT_GO => self.info(data, option == OPT_GO).await,
            OPT_LIST_META_CONTEXT => self.contexts(data, false).await,
            OPT_SET_META_CONTEXT if self.structured => {
                self.status = None;
                self.contexts(data, true).await
            }
            OPT_LIST | OPT_STRUCTURED_REPLY | OPT_SET_META_CONTEXT | OPT_STARTTLS => Err(invalid()),
            _ => Err(Refusal(ERR_UNSUPPORTED, format!("option {option} is not supported"))),
        }
    }

    /// The size and the flags of an export, as they are sent.
    async fn export(&mut self, name: &str, choose: bool) -> anyhow::Result<Vec<u8>> {
        let mut found = self.exports.catalog.describe(name).await?;
        if choose {
            let in_use = self.exports.open(&found.name).await?;
            found.size = in_use.disk.size();
            let status = self.status.take().filter(|status| status.export == found.name);
            let resizer =
                found.resizable.then(|| Resizer { catalog: self.exports.catalog.clone(), export: found.name });
            let extensions = Extensions { structured: self.structured, status, resizer };
            self.chosen = Some(Chosen { in_use, extensions });
        }
        let mut reply = found.size.to_be_bytes().to_vec();
        reply.put_u16(export_flags(found.read_only, self.structured) | if found.resizable { CAN_RESIZE } else { 0 });
        Ok(reply)
    }

    async fn info(&mut self, mut data: &[u8], choose: bool) -> Replies {
        let name = string(&mut data)?;
        if usize::from(data.try_get_u16().map_err(|_| invalid())?) * 2 != data.len() {
            return Err(invalid());
        }
        let export = [&INFO_EXPORT.to_be_bytes()[..], &self.export(name, choose).await?].concat();
        let mut sizes = INFO_BLOCK_SIZE.to_be_bytes().to_vec();
        sizes.extend([SECTOR as u32, BLOCK, MAX_PAYLOAD].into_iter().flat_map(u32::to_be_bytes));
        Ok(vec![(REP_INFO, export), (REP_INFO, sizes)])
    }

    async fn contexts(&mut self, mut data: &[u8], select: bool) -> Replies {
        let name = string(&mut data)?;
        let count = data.try_get_u32().map_err(|_| invalid())?;
        let queries = (0..count).map(|_| string(&mut data)).collect::<Result<Vec<_>, _>>()?;
        if !data.is_empty() {
            return Err(invalid());
        }
        let catalog = &self.exports.catalog;
        let export = catalog.describe(name).await?.name;
        let mut names = vec![ALLOCATION.to_string()];
        names.extend(catalog.snapshots(&export).await?.iter().map(|snapshot| format!("{DIRTY_BITMAP}{snapshot}")));
        names.retain(|name| {
            let is_below = |query: &&str| query.ends_with(':') && name.starts_with(query);
            queries.contains(&name.as_str()) || !select && (queries.is_empty() || queries.iter().any(is_below))
        });
        if select && names.len() > MAX_CONTEXTS {
            return Err(Refusal(ERR_TOO_BIG, format!("select at most {MAX_CONTEXTS} contexts")));
        }
        if select && !names.is_empty() {
            self.status = Some(Status::new(catalog.clone(), export, &names));
        }
        let reply = |(id, name): (usize, &String)| (REP_META_CONTEXT, numbered(if select { id } else { 0 }, name));
        Ok(names.iter().enumerate().map(reply).collect())
    }
}

pub fn numbered(number: usize, text: &str) -> Vec<u8> {
    [&(number as u32).to_be_bytes(), text.as_bytes()].concat()
}

/// Takes a string that follows its length.
fn string<'a>(data: &mut &'a [u8]) -> Result<&'a str, Refusal> {
    let bytes = data.try_get_u32().ok().and_then(|len| data.split_off(..len as usize));
    bytes.and_then(|bytes| str::from_utf8(bytes).ok()).ok_or_else(invalid)
}
