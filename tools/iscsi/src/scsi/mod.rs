//! The commands of a SCSI disk (SPC-4, SBC-3), with sectors of 512 bytes. The volume is LUN 0.

mod blocks;
mod cdb;
mod describe;
mod modes;
mod persistent;
mod provisioning;
mod request;
mod sense;

pub use cdb::Cdb;
pub use describe::PORTAL_GROUP;
pub use request::{Request, Response};
pub use sense::{DATA_LOST_IN_TRANSIT, Failure};

use crate::unit::{Lock, Needs};
use cdb::Operation;
use sense::{INVALID_FIELD, NO_SUCH_UNIT, Sense};

pub async fn execute(request: Request<'_>, lun: u64) -> Response {
    let (unit, cdb) = (request.unit, &request.cdb);
    let simple = async |needs| request.admit(needs, Lock::NO_BLOCKS).await.map(|_| Vec::new());
    match cdb.operation() {
        // These three are answered whatever the state of the unit.
        Ok(Operation::Inquiry) => describe::inquiry(cdb, unit, lun == 0),
        Ok(Operation::ReportLuns) => describe::report_luns(cdb),
        _ if lun != 0 => Err(NO_SUCH_UNIT),
        Ok(Operation::RequestSense) => request_sense(&request),
        Ok(Operation::Read) => blocks::read(&request).await,
        Ok(Operation::Write) => blocks::write(request).await,
        // The boxes keep the futures of reads and writes small.
        Ok(Operation::Verify) => Box::pin(blocks::verify(&request)).await,
        Ok(Operation::CompareAndWrite) => Box::pin(blocks::compare_and_write(request)).await,
        Ok(Operation::Prefetch) => blocks::check_only(&request, Needs::Read).await,
        Ok(Operation::SyncCache) => blocks::check_only(&request, Needs::Write).await,
        Ok(Operation::Unmap) => Box::pin(provisioning::unmap(&request)).await,
        Ok(Operation::WriteSame) => Box::pin(provisioning::write_same(&request)).await,
        Ok(Operation::LbaStatus) => Box::pin(provisioning::lba_status(&request)).await,
        Ok(Operation::ReserveIn) => Box::pin(persistent::reserve_in(&request)).await,
        Ok(Operation::ReserveOut) => Box::pin(persistent::reserve_out(&request)).await,
        Ok(operation @ (Operation::Reserve | Operation::Release)) => {
            Box::pin(unit.reserve(request.task, operation == Operation::Reserve)).await?;
            Ok(Vec::new())
        }
        Ok(Operation::TestUnitReady | Operation::StartStop | Operation::PreventRemoval) => simple(Needs::Status).await,
        Ok(Operation::ReadCapacity) => {
            simple(Needs::Nothing).await.map(|_| describe::capacity(cdb, unit.medium.size()))
        }
        Ok(Operation::ModeSense) => simple(Needs::Read).await.and(modes::mode_sense(cdb, unit.medium.size())),
        Ok(Operation::ModeSelect) => simple(Needs::Write).await.and(modes::mode_select(cdb, &request.data)),
        Ok(Operation::ReportOpcodes) => simple(Needs::Nothing).await.and(cdb::report_opcodes(cdb)),
        Err(failure) => Err(failure),
    }
}

fn request_sense(request: &Request<'_>) -> Response {
    const DESCRIPTOR_FORMAT: u8 = 1;
    if request.cdb.0[1] & DESCRIPTOR_FORMAT != 0 {
        return Err(INVALID_FIELD);
    }
    let sense = request.unit.take_attention(&request.task.session).map(Sense::of).unwrap_or_default();
    Ok(sense.fixed_format().into_iter().take(request.cdb.0[4].into()).collect())
}
