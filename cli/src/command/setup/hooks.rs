//! `kepler service`: what the package's unit and its generator ask about the settings.

use std::io::Write as _;

use anyhow::Result;
use kepler_setup::service::Service;

use super::save_new_secrets;
use crate::args::UnitHook;

/// Takes no lock, since `kepler start` holds it while it waits for the unit.
pub fn run(hook: UnitHook) -> Result<()> {
    let service = Service::packaged()?;
    match hook {
        UnitHook::Prepare => {
            save_new_secrets(&service);
            service.prepare_start()
        }
        UnitHook::Folders => {
            for folder in service.paths(&service.settings()?).iter().filter(|named| named.is_folder()) {
                writeln!(std::io::stdout(), "{} {}", folder.setting, folder.path.display())?;
            }
            Ok(())
        }
    }
}
