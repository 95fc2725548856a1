//! Looks up settings in the flags and the environment, and collects every fault instead of stopping at the first.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ArgMatches;
use clap::parser::ValueSource;
use kepler_types::typed;

use super::{Fault, parse};

#[derive(Clone, Debug, Default)]
pub struct Setting {
    pub variable: &'static str,
    pub heading: &'static str,
    pub help: &'static str,
    pub default: Option<&'static str>,
    /// `None` if it is not set.
    pub source: Option<Source>,
    /// What `--print-config` shows; never a secret.
    pub printed: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Flag,
    Environment,
    /// A lock-out has replaced the secret that was set.
    LockOut,
}

#[derive(Default)]
pub struct Reader {
    /// The settings that are set, by variable. The text is `None` if it is not UTF-8.
    input: BTreeMap<&'static str, (Source, Option<String>)>,
    heading: &'static str,
    /// `HOME`, for paths that start with `~`.
    pub home: Option<PathBuf>,
    pub journal: Option<String>,
    /// The settings declared so far.
    pub settings: Vec<Setting>,
    pub faults: Vec<Fault>,
    pub warnings: Vec<String>,
}

impl Reader {
    /// Takes the text of each variable from its flag, or else from the environment.
    pub fn new(variables: &[&'static str], flags: &ArgMatches, env: &BTreeMap<OsString, OsString>) -> Self {
        let lookup = |name: &str| env.get(OsStr::new(name));
        let mut reader = Self {
            home: lookup("HOME").map(PathBuf::from),
            journal: lookup("JOURNAL_STREAM").map(|text| text.to_string_lossy().into_owned()),
            warnings: misspelt_variables(variables, env),
            ..Self::default()
        };
        for &variable in variables {
            // The byte order mark of an environment file ends up in the name of its first variable.
            let value = lookup(variable).or_else(|| lookup(&format!("\u{feff}{variable}")));
            if flags.value_source(variable) == Some(ValueSource::CommandLine) {
                reader.input.insert(variable, (Source::Flag, flags.get_one::<String>(variable).cloned()));
            } else if let Some(value) = value.filter(|value| is_set(variable, value)) {
                let text = value.to_str().map(str::to_owned);
                if text.is_none() {
                    reader.fault(variable, "is not UTF-8");
                }
                reader.input.insert(variable, (Source::Environment, text));
            }
        }
        reader
    }

    /// Starts a section of `--help`.
    pub fn heading(&mut self, heading: &'static str) -> &mut Self {
        self.heading = heading;
        self
    }

    pub fn source(&self, variable: &str) -> Option<Source> {
        self.input.get(variable).map(|(source, _)| *source)
    }

    /// Sets what `--print-config` shows for a declared setting.
    pub fn print_as(&mut self, variable: &str, value: &str) {
        let setting = self.settings.iter_mut().find(|setting| setting.variable == variable);
        setting.expect("the setting is declared").printed = value.to_owned();
    }

    /// Makes `--print-config` show that a lock-out has replaced a setting by `count` secrets.
    pub fn print_as_locked_out(&mut self, variable: &str, count: usize) {
        let setting = self.settings.iter_mut().find(|setting| setting.variable == variable);
        let setting = setting.expect("the setting is declared");
        setting.printed = format!("(hidden, {count})");
        setting.source = Some(Source::LockOut);
    }

    pub fn fault(&mut self, variable: &str, message: impl Into<String>) {
        self.faults.push(Fault { variable: variable.to_owned(), message: message.into() });
    }
}

/// Declares a variable such as `HTTP_PORT`, and with it the flag `--http-port`.
pub fn declare<'a>(reader: &'a mut Reader, variable: &'static str) -> Declaration<'a> {
    let source = reader.source(variable);
    let setting = Setting { variable, heading: reader.heading, source, ..Setting::default() };
    let text = reader.input.get(variable).and_then(|(_, text)| text.clone());
    Declaration { reader, setting, text }
}

/// A builder for one setting. Each method that returns its value also registers it with the reader.
#[must_use]
pub struct Declaration<'a> {
    reader: &'a mut Reader,
    setting: Setting,
    text: Option<String>,
}

impl Declaration<'_> {
    pub fn help(mut self, help: &'static str) -> Self {
        self.setting.help = help;
        self
    }

    pub fn default(mut self, text: &'static str) -> Self {
        self.setting.default = Some(text);
        self.computed_default(text)
    }

    /// A default that depends on other settings, so `--help` does not append it.
    pub fn computed_default(mut self, text: &str) -> Self {
        self.text.get_or_insert_with(|| text.to_owned());
        self
    }

    /// Parses the text without the quotes and comments of an environment file. `None` if it is unset or has a fault.
    pub fn optional<T>(self, parse: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        let text = self.text.as_deref().map(typed::value);
        self.reader.settings.push(Setting { printed: text.unwrap_or_default().to_owned(), ..self.setting });
        parse(text?).map_err(|message| self.reader.fault(self.setting.variable, message)).ok()
    }

    /// Like [`Self::optional`], but an unset value is a fault.
    pub fn required<T>(self, hint: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        if self.text.is_none() {
            self.reader.fault(self.setting.variable, format!("is required: {hint}"));
        }
        self.optional(parse)
    }

    /// Like [`Self::optional`], with the type's default in place of `None`.
    pub fn parse<T: Default>(self, parse: impl FnOnce(&str) -> Result<T, String>) -> T {
        self.optional(parse).unwrap_or_default()
    }

    pub fn number(self, bounds: RangeInclusive<u64>) -> u64 {
        self.parse(|text| parse::number(text, bounds))
    }

    /// Reads a number of MiB and returns bytes.
    pub fn mebibytes(self, bounds: RangeInclusive<u64>) -> u64 {
        self.number(bounds) << 20
    }

    pub fn secs(self, bounds: RangeInclusive<u64>) -> Duration {
        Duration::from_secs(self.parse(|text| parse::duration(text, Duration::from_secs(1), bounds)))
    }

    pub fn millis(self, bounds: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.parse(|text| parse::duration(text, Duration::from_millis(1), bounds)))
    }

    /// The text itself if there is such a file, else the cleaned path. A path that cannot be cleaned is kept, so that the
    /// error from opening it shows what was typed.
    pub fn file(self) -> Option<String> {
        let path = self.text.map(|text| match typed::path(&text, self.reader.home.as_deref()) {
            Ok(cleaned) if !Path::new(&text).exists() => cleaned.to_string_lossy().into_owned(),
            _ => text,
        });
        self.reader.settings.push(Setting { printed: path.clone().unwrap_or_default(), ..self.setting });
        path
    }

    /// The text exactly as typed. It is not printed.
    pub fn verbatim(self) -> Option<String> {
        self.reader.settings.push(self.setting);
        self.text
    }

    pub fn secret(self) -> SecretSetting {
        SecretSetting { variable: self.setting.variable, text: self.verbatim() }
    }
}

/// A secret that is set either in its variable or in the file that `<variable>_FILE` names.
pub struct SecretSetting {
    variable: &'static str,
    text: Option<String>,
}

impl SecretSetting {
    pub fn parse_list<T: Default>(
        self,
        reader: &mut Reader,
        file: Option<&str>,
        parse: impl FnOnce(&[&str]) -> Result<T, String>,
    ) -> T {
        let secrets = self.parse(reader, file, |text| {
            let entries = if file.is_some() { typed::file_entries(text) } else { typed::entries(text) };
            match entries.len() {
                0 if file.is_some() => {
                    Err("contains no secret; lines that start with # are comments".to_owned())
                }
                0 => Err("contains no secret".to_owned()),
                count => Ok((parse(&entries)?, count)),
            }
        });
        secrets.unwrap_or_default()
    }

    /// `parse` returns the secrets and their number, which is all that is printed.
    pub fn parse<T>(
        self,
        reader: &mut Reader,
        file: Option<&str>,
        parse: impl FnOnce(&str) -> Result<(T, usize), String>,
    ) -> Option<T> {
        let variable = self.variable;
        let file_variable = format!("{variable}_FILE");
        if reader.source(variable) == Some(Source::Flag) {
            reader.warnings.push(format!(
                "{variable} was given as a flag, which every user of this machine can read in the process list: set the \
                 variable {variable}, or name a file in {file_variable}"
            ));
        }
        let (blamed, parsed) = match (self.text, file) {
            (Some(_), Some(_)) => {
                (variable, Err(format!("is set together with {file_variable}: keep only one of them")))
            }
            (Some(text), None) => (variable, parse(typed::value(&text))),
            (None, Some(path)) => (&*file_variable, parse::secret_file(path).and_then(|text| parse(&text))),
            (None, None) => return None,
        };
        let (secrets, count) = parsed.map_err(|message| reader.fault(blamed, message)).ok()?;
        if file.is_none() {
            reader.print_as(variable, &format!("(hidden, {count})"));
        }
        Some(secrets)
    }
}

/// Whether a variable has a value. `DATA_DIR=""` with its quotes is an error, never a silent move to the default directory.
fn is_set(variable: &str, value: &OsStr) -> bool {
    let is_blank = value.to_str().is_some_and(|text| typed::value(text).is_empty());
    if variable == "DATA_DIR" { !value.is_empty() } else { !is_blank }
}

/// Warnings about variables that look like a setting. The environment has many others, which are none of the node's business.
fn misspelt_variables(known: &[&str], env: &BTreeMap<OsString, OsString>) -> Vec<String> {
    let names = env.keys().filter_map(|name| Some(name.to_str()?.trim_start_matches('\u{feff}')));
    let warning = |name: &str| {
        let meant = typed::likely_meant(name, known, 1).filter(|meant| *meant != name)?;
        Some(format!("{name}: is no setting and has no effect; did you mean {meant}?"))
    };
    names.filter_map(warning).collect()
}
