//! The cluster's own records.

use kepler_api::endpoint::DiscardRecord;
use kepler_types::version::Dot;

use crate::Call;
use crate::error::Failure;

pub(crate) async fn discard(call: Call, params: DiscardRecord) -> Result<(), Failure> {
    let version = params.version.parse::<Dot>().map_err(|error| Failure::bad_parameter(error.to_string()))?;
    if !call.services.discard_record(version).await? {
        let detail = format!(
            "this node knows no undecodable record with version {version}: `kepler health` lists them"
        );
        return Err(Failure::not_found(detail));
    }
    Ok(())
}
