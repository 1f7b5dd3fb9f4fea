//! The text of logins, and the negotiation of a session's parameters.

use super::pdu::Digests;
use crate::limits::{LOGIN_SEGMENT, MAX_SEGMENT, MAX_TRANSFER};

/// `None` unless the data is `KEY=VALUE` strings.
pub fn parse(data: &[u8]) -> Option<Vec<(&str, &str)>> {
    let pairs = std::str::from_utf8(data).ok()?.split('\0').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').filter(|(key, _)| (1..64).contains(&key.len()))).collect()
}

pub fn put(out: &mut Vec<u8>, key: &str, value: impl std::fmt::Display) {
    out.extend_from_slice(format!("{key}={value}\0").as_bytes());
}

pub fn number(value: &str) -> Option<usize> {
    match value.strip_prefix("0x").or(value.strip_prefix("0X")) {
        Some(digits) => usize::from_str_radix(digits, 16).ok(),
        None => value.parse().ok(),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parameters {
    pub digests: Digests,
    /// Most data in one PDU to the initiator, bytes.
    pub max_segment: usize,
    /// Most data in one sequence of PDUs, bytes.
    pub max_burst: usize,
}

impl Default for Parameters {
    fn default() -> Parameters {
        Parameters { digests: Digests::default(), max_segment: LOGIN_SEGMENT, max_burst: 256 << 10 }
    }
}

impl Parameters {
    /// Takes an offer or a declaration of the initiator, and returns the answer, if it needs one.
    pub fn negotiate(&mut self, key: &str, value: &str) -> Option<String> {
        let length = number(value).filter(|bytes| (512..1 << 24).contains(bytes));
        let digest = |is_used: &mut bool| {
            let chosen = value.split(',').find(|name| ["CRC32C", "None"].contains(name))?;
            *is_used = chosen == "CRC32C";
            Some(chosen.into())
        };
        let answer = match key {
            "InitiatorName" | "InitiatorAlias" | "TargetName" | "SessionType" => return None,
            _ if ["NotUnderstood", "Irrelevant", "Reject"].contains(&value) => return None,
            "MaxRecvDataSegmentLength" if length.is_some() => {
                self.max_segment = length?;
                return None;
            }
            "HeaderDigest" => digest(&mut self.digests.header),
            "DataDigest" => digest(&mut self.digests.data),
            "MaxBurstLength" => length.map(|offer| {
                self.max_burst = offer.min(MAX_TRANSFER);
                self.max_burst.to_string()
            }),
            "FirstBurstLength" => length.map(|offer| offer.min(MAX_SEGMENT).to_string()),
            "ImmediateData" => ["Yes", "No"].contains(&value).then(|| value.into()),
            "DefaultTime2Wait" => number(value).filter(|seconds| *seconds <= 3600).map(|seconds| seconds.to_string()),
            "InitialR2T" | "DataPDUInOrder" | "DataSequenceInOrder" => Some("Yes".into()),
            "IFMarker" | "OFMarker" | "RDMAExtensions" => Some("No".into()),
            "MaxConnections" | "MaxOutstandingR2T" => Some("1".into()),
            "ErrorRecoveryLevel" | "DefaultTime2Retain" => Some("0".into()),
            "MaxRecvDataSegmentLength" => None,
            _ => Some("NotUnderstood".into()),
        };
        Some(answer.unwrap_or_else(|| "Reject".into()))
    }
}
