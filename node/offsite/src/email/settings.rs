//! The settings of an e-mail alert, and the URL as which they are stored.

use std::collections::BTreeMap;

use kepler_api::NewEmailAlert;
use lettre::Address;
use reqwest::Url;

use crate::webhook::as_pasted;

const STARTTLS_PORT: u16 = 587;
const TLS_PORT: u16 = 465;

/// The most bytes of the server, the user and the password.
pub(super) const MAX_FIELD: usize = 1_024;

/// The recipient of an e-mail alert, and the account that sends it.
pub struct EmailSettings {
    /// Only a scheme, a host and a port.
    server: Url,
    pub(super) to: Address,
    pub(super) from: Address,
    pub(super) login: Option<Login>,
}

pub(super) struct Login {
    pub user: String,
    pub password: String,
}

impl EmailSettings {
    /// Checks a request, and fills in its defaults.
    ///
    /// # Errors
    /// A field is invalid. The error does not repeat it, since it may hold a pasted password.
    pub fn new(request: &NewEmailAlert) -> Result<Self, &'static str> {
        let server = parse_server(&request.server)
            .ok_or("expected the mail server as HOST or HOST:PORT, such as smtp.example.org")?;
        let to = parse_address(&request.to)
            .ok_or("expected one e-mail address as the recipient, such as anna@example.org")?;
        let user = request.user.as_deref().map(str::trim);
        let from = match &request.from {
            Some(from) => parse_address(from).ok_or("expected one e-mail address as the sender")?,
            None => user.and_then(parse_address).unwrap_or_else(|| to.clone()),
        };
        let named_user = user.and_then(without_name);
        let login = match &request.password {
            Some(password) => {
                Some(Login::new(named_user.or(user).unwrap_or_else(|| from.as_ref()), password)?)
            }
            None if user.is_some() => return Err("a user needs a password"),
            None => None,
        };
        Ok(Self { server, to, from, login })
    }

    /// Reads what [`EmailSettings::to_url`] wrote. `None` for any other URL, such as a webhook's.
    pub fn from_url(url: &str) -> Option<Self> {
        let mut url = Url::parse(url).ok()?;
        let mut fields: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
        url.set_query(None);
        let request = NewEmailAlert {
            server: url.into(),
            to: fields.remove("to")?,
            from: fields.remove("from"),
            user: fields.remove("user"),
            password: fields.remove("password"),
            ..NewEmailAlert::default()
        };
        Self::new(&request).ok()
    }

    /// All settings, the password included.
    pub fn to_url(&self) -> String {
        let mut url = self.server.clone();
        url.query_pairs_mut().append_pair("to", self.to.as_ref()).append_pair("from", self.from.as_ref());
        if let Some(Login { user, password }) = &self.login {
            url.query_pairs_mut().append_pair("user", user).append_pair("password", password);
        }
        url.into()
    }

    /// The part that is no secret, such as `smtp://smtp.example.org:587`.
    pub fn server(&self) -> &str {
        self.server.as_str()
    }

    pub fn recipient(&self) -> &str {
        self.to.as_ref()
    }

    /// Without the brackets of an IPv6 address.
    pub(super) fn host(&self) -> &str {
        self.server.host_str().unwrap_or_default().trim_matches(['[', ']'])
    }

    pub(super) fn port(&self) -> u16 {
        self.server.port().unwrap_or(STARTTLS_PORT)
    }

    pub(super) fn starts_with_tls(&self) -> bool {
        self.server.scheme() == "smtps"
    }

    pub(super) fn hide_password(&self, text: &str) -> String {
        let Some(login) = &self.login else { return text.to_owned() };
        let text = text.replace(&login.password, "***");
        match login.password_without_spaces() {
            Some(compact) => text.replace(&compact, "***"),
            None => text,
        }
    }
}

impl Login {
    fn new(user: &str, password: &str) -> Result<Self, &'static str> {
        if !is_one_line(user) || !is_one_line(password) {
            return Err("the user and the password must each be one line of 1 to 1,024 bytes");
        }
        Ok(Self { user: user.to_owned(), password: password.to_owned() })
    }

    /// The password as the server knows it, if it looks like an app password, which providers show in four groups of four.
    pub fn password_without_spaces(&self) -> Option<String> {
        let groups: Vec<&str> = self.password.split_whitespace().collect();
        let is_group =
            |group: &&str| group.len() == 4 && group.bytes().all(|byte| byte.is_ascii_alphanumeric());
        (groups.len() == 4 && groups.iter().all(is_group)).then(|| groups.concat())
    }
}

fn parse_server(text: &str) -> Option<Url> {
    let text = as_pasted(text).trim_end_matches('/').to_lowercase();
    let (scheme, authority) = text.split_once("://").unwrap_or(("smtp", &text));
    let is_host_and_port = authority.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c));
    if !is_host_and_port {
        return None;
    }
    let given = Url::parse(&format!("smtp://{authority}")).ok()?;
    let host = given.host_str()?;
    if !is_one_line(host) {
        return None;
    }
    let (scheme, port) = match (scheme, given.port()) {
        (_, Some(0)) => return None,
        ("smtp", Some(TLS_PORT)) => ("smtps", TLS_PORT),
        ("smtp", port) => ("smtp", port.unwrap_or(STARTTLS_PORT)),
        ("smtps", port) => ("smtps", port.unwrap_or(TLS_PORT)),
        _ => return None,
    };
    Url::parse(&format!("{scheme}://{host}:{port}")).ok()
}

fn parse_address(text: &str) -> Option<Address> {
    let text = without_name(text).unwrap_or_else(|| as_pasted(text));
    if is_one_line(text) { text.parse().ok() } else { None }
}

/// The address of `Name <address>`, as mail programs copy it. `None` for any other text, such as a list of addresses.
fn without_name(text: &str) -> Option<&str> {
    let (name, address) = text.trim().strip_suffix('>')?.split_once('<')?;
    let name = name.trim_matches([' ', '"', '\'']);
    let is_name = !name.contains(char::is_control) && (!name.contains('@') || name == address);
    (is_name && !address.contains(['<', '>'])).then(|| address.trim())
}

fn is_one_line(text: &str) -> bool {
    (1..=MAX_FIELD).contains(&text.len()) && !text.contains(char::is_control)
}
