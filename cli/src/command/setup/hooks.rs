//! `kepler service`: what the package's unit, its generator and the node ask about the settings.

use std::io::Write as _;

use anyhow::Result;
use kepler_setup::lock_out::{SAVED, ensure_holds_secrets, save_in_named_file};
use kepler_setup::service::Service;

use super::save_new_secrets;
use crate::args::UnitHook;

/// Takes no lock, since `kepler start` holds it while it waits for the unit.
pub fn run(hook: UnitHook) -> Result<()> {
    match hook {
        UnitHook::Prepare => {
            let service = Service::packaged()?;
            save_new_secrets(&service);
            service.prepare_start()
        }
        UnitHook::Folders => {
            let service = Service::packaged()?;
            for folder in service.paths(&service.settings()?).iter().filter(|named| named.is_folder()) {
                writeln!(std::io::stdout(), "{} {}", folder.setting, folder.path.display())?;
            }
            Ok(())
        }
        UnitHook::SaveSecrets => {
            let settings = match save_in_named_file()? {
                Some(settings) => settings,
                None => Service::packaged()?.save_new_secrets()?,
            };
            ensure_holds_secrets(&settings)?;
            Ok(writeln!(std::io::stdout(), "{SAVED}")?)
        }
    }
}
