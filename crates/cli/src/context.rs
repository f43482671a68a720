//! Determines which cluster a command connects to, from the command line, the environment and the saved
//! contexts.
//!
//! The first of these wins: `--servers`, `--context`, `PHALANX_SERVERS`, `PHALANX_CONTEXT`, the context in
//! use, the cluster of `phalanx dev`. For namespace, timeout, certificates and login: the option, the
//! variable, the chosen context, the default.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use phalanx_formats::document::{self, Format};
use serde::{Deserialize, Serialize};
use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use crate::absence::WhenAbsent;
use crate::args::CommonArgs;
use crate::files::{self, path_error};
use crate::saved_login::LoginFolder;
use crate::terminal::output::Failure;

/// Default time limit of one request, seconds.
const TIMEOUT_DEFAULT_S: u64 = 15;
const NAMESPACE_DEFAULT: &str = "default";

/// The file in which contexts are saved.
#[derive(Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Contexts {
    /// Name of the context in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// All contexts, by name.
    #[serde(default)]
    pub contexts: BTreeMap<String, Context>,
}

/// How to reach a cluster, saved under a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    /// Addresses of nodes.
    pub servers: Vec<String>,
    /// `None`: `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Time limit of one request, seconds; `None`: 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "phalanx_formats::units::optional_seconds")]
    pub timeout: Option<u64>,
    /// Certificates and key for TLS.
    #[serde(default, skip_serializing_if = "TlsFiles::is_empty")]
    pub tls: TlsFiles,
    /// How the user logs in.
    #[serde(default, skip_serializing_if = "Login::is_empty")]
    pub login: Login,
}

/// How a user logs in: with a name and a password, or with a token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// `None`: the cluster needs no login, or identifies the user by certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// `None`: the password is in PHALANX_PASSWORD.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// File with a token, instead of name and password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
}

/// Credentials that are sent with each call.
pub enum Credentials {
    /// Name and password.
    Password(String, String),
    /// File with a token. It is read again for each call, because it may be replaced while the command runs.
    Token(PathBuf),
}

impl Login {
    /// Takes the login from the first source that names a user: options, variables, context. The password
    /// file of the context belongs to the context's user, and is never combined with another one.
    fn resolve(common: &CommonArgs, variable: impl Fn(&str) -> Option<String>, saved: Self) -> Self {
        let from_environment = |name: &str| variable(name).filter(|_| common.context.is_none());
        let named_user = common.user.clone().or_else(|| from_environment("PHALANX_USER"));
        let token_file = common.token_file.clone();
        let token_file = token_file.or_else(|| {
            from_environment("PHALANX_TOKEN_FILE").map(PathBuf::from).filter(|_| named_user.is_none())
        });
        if token_file.is_some() {
            return Self { token_file, ..Self::default() };
        }
        if named_user.is_none() && saved.token_file.is_some() {
            return saved;
        }
        let file = common.password_file.clone();
        let file = file.or_else(|| from_environment("PHALANX_PASSWORD_FILE").map(PathBuf::from));
        let is_password_given =
            file.is_some() || from_environment("PHALANX_PASSWORD").is_some() || named_user.is_some();
        let password_file = if is_password_given { file } else { saved.password_file };
        Self { user: named_user.or(saved.user), password_file, token_file: None }
    }

    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether credentials are configured. They take precedence over those of `phalanx login`.
    pub fn names_caller(&self) -> bool {
        self.user.is_some() || self.token_file.is_some()
    }

    /// Reads the credentials.
    ///
    /// # Errors
    /// If a file cannot be read, or a user has no password.
    pub fn read(&self) -> Result<Option<Credentials>, Failure> {
        if let Some(file) = &self.token_file {
            return read_secret(file).map(|_| Some(Credentials::Token(file.clone())));
        }
        let Some(user) = &self.user else { return Ok(None) };
        let password = match (&self.password_file, env::var("PHALANX_PASSWORD")) {
            (Some(file), _) => read_secret(file)?,
            (None, Ok(password)) => password,
            (None, Err(_)) => {
                let why = "has no password: set PHALANX_PASSWORD, or give --password-file";
                return Err(Failure::usage(format!("user {user} {why}")));
            }
        };
        Ok(Some(Credentials::Password(user.clone(), password)))
    }
}

/// Reads a file without its trailing newline.
///
/// # Errors
/// When it cannot be read.
pub fn read_secret(path: &Path) -> Result<String, Failure> {
    let text = fs::read_to_string(path).map_err(|error| path_error(path, &error))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Certificates and key for TLS. All `None`: connections are not encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// CA certificates that the nodes' certificates are checked against.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// The user's own certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// Private key of that certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
}

impl TlsFiles {
    /// Takes the files from the options, the environment or the context, in this order; `--context` excludes
    /// the environment. A certificate and its key always come from the same source.
    fn resolve(common: &CommonArgs, variable: impl Fn(&str) -> Option<String>, saved: Self) -> Self {
        let options =
            Self { ca: common.ca.clone(), certificate: common.certificate.clone(), key: common.key.clone() };
        let from_environment =
            |name: &str| variable(name).filter(|_| common.context.is_none()).map(PathBuf::from);
        let variables = Self {
            ca: from_environment("PHALANX_CA"),
            certificate: from_environment("PHALANX_CERTIFICATE"),
            key: from_environment("PHALANX_KEY"),
        };
        let sources = [options, variables, saved];
        let ca = sources.iter().find_map(|source| source.ca.clone());
        let own = sources.into_iter().find(|source| source.certificate.is_some() || source.key.is_some());
        Self { ca, ..own.unwrap_or_default() }
    }

    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Reads the files; `None`: connections are not encrypted.
    ///
    /// # Errors
    /// If a file cannot be read, or a certificate is given without its key or without a CA.
    pub fn read(&self) -> Result<Option<ClientTlsConfig>, Failure> {
        let read = |path: &Path| fs::read(path).map_err(|error| path_error(path, &error));
        let Some(ca) = &self.ca else {
            let has_own = self.certificate.is_some() || self.key.is_some();
            return if has_own {
                Err(Failure::usage("--certificate and --key require --ca"))
            } else {
                Ok(None)
            };
        };
        let config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(ca)?));
        match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                Ok(Some(config.identity(Identity::from_pem(read(certificate)?, read(key)?))))
            }
            (None, None) => Ok(Some(config)),
            _ => Err(Failure::usage("--certificate and --key must be given together")),
        }
    }
}

/// The cluster that a command talks to, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConnection {
    /// Name of the context, if the addresses came from one.
    pub context: Option<String>,
    /// Addresses of nodes.
    pub servers: Vec<String>,
    /// Namespace of the queues.
    pub namespace: String,
    /// Time limit of one request.
    pub timeout: Duration,
    /// What to do while no node listens.
    pub when_absent: WhenAbsent,
    /// Certificates and key for TLS.
    pub tls: TlsFiles,
    /// How the user logs in.
    pub login: Login,
    /// Where `phalanx login` keeps the tokens of the context; `None` without a context.
    pub saved_login: Option<LoginFolder>,
}

impl ClusterConnection {
    /// Resolves the options, the environment and the saved contexts.
    ///
    /// # Errors
    /// If the context does not exist, or a file cannot be read.
    pub fn of(common: &CommonArgs) -> Result<Self, Failure> {
        let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        let mut found = Self::resolve(common, variable, Contexts::load)?;
        if let Some(name) = &found.context {
            found.saved_login = Some(LoginFolder::new(name, &found.servers, found.tls.ca.as_deref())?);
        }
        Ok(found)
    }

    fn resolve(
        common: &CommonArgs,
        variable: impl Fn(&str) -> Option<String>,
        load: impl FnOnce() -> Result<Contexts, Failure>,
    ) -> Result<Self, Failure> {
        let listed = |text: String| text.split(',').map(|one| one.trim().to_owned()).collect::<Vec<_>>();
        let given_servers = match (&common.servers, &common.context) {
            (Some(servers), _) => Some(servers.iter().map(|one| one.trim().to_owned()).collect()),
            (None, Some(_)) => None,
            (None, None) => variable("PHALANX_SERVERS").map(listed),
        };
        let (context, chosen) = match &given_servers {
            Some(_) => (None, Context::default()),
            None => {
                let contexts = load()?;
                let name = common.context.clone().or_else(|| variable("PHALANX_CONTEXT"));
                let name = name.or_else(|| contexts.current.clone());
                let found = name.as_deref().map(|name| contexts.get(name)).transpose()?;
                (name, found.unwrap_or_default())
            }
        };
        let when_absent = match (common.timeout, &given_servers, &context) {
            (Some(_), _, _) => WhenAbsent::Wait,
            (None, None, None) => WhenAbsent::FailIfAttended,
            (None, _, _) => WhenAbsent::NoteAndWait,
        };
        let dev = || phalanx_client::limits::DEFAULT_ADDRESSES.map(|one| one.replace("http://", "")).to_vec();
        let servers = given_servers.unwrap_or_else(|| if context.is_some() { chosen.servers } else { dev() });
        let namespace = common.namespace.clone().or_else(|| variable("PHALANX_NAMESPACE"));
        let namespace = namespace.or(chosen.namespace).unwrap_or_else(|| NAMESPACE_DEFAULT.to_owned());
        let timeout = common.timeout.or(chosen.timeout).unwrap_or(TIMEOUT_DEFAULT_S);
        let login = Login::resolve(common, &variable, chosen.login);
        let tls = TlsFiles::resolve(common, variable, chosen.tls);
        let servers = if tls.ca.is_some() {
            servers.into_iter().map(with_https).collect::<Result<_, _>>()?
        } else {
            servers
        };
        Ok(Self {
            context,
            servers,
            namespace,
            timeout: Duration::from_secs(timeout),
            when_absent,
            tls,
            login,
            saved_login: None,
        })
    }
}

fn with_https(server: String) -> Result<String, Failure> {
    match server.split_once("://") {
        None => Ok(format!("https://{server}")),
        Some(("https", _)) => Ok(server),
        Some(_) => Err(Failure::usage(format!("{server}: with --ca, use https:// or no scheme"))),
    }
}

impl Contexts {
    /// Path of the file: `PHALANX_CONTEXTS`, or `phalanx/contexts.toml` in the user's configuration
    /// directory. If that is missing, a YAML or JSON file beside it counts.
    ///
    /// # Errors
    /// When there is no configuration directory.
    pub fn path() -> Result<PathBuf, Failure> {
        let set = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let config_dir = set("XDG_CONFIG_HOME").or_else(|| set("HOME").map(|home| home.join(".config")));
        let file_in = |dir: PathBuf| {
            let paths =
                ["toml", "yaml", "yml", "json"].map(|end| dir.join(format!("phalanx/contexts.{end}")));
            paths.iter().find(|path| path.exists()).unwrap_or(&paths[0]).clone()
        };
        set("PHALANX_CONTEXTS")
            .or_else(|| config_dir.map(file_in))
            .ok_or_else(|| Failure::new("cannot save contexts: set HOME, or set PHALANX_CONTEXTS to a file"))
    }

    /// Reads the saved contexts; none if there is no file.
    ///
    /// # Errors
    /// If the file cannot be read or parsed.
    pub fn load() -> Result<Self, Failure> {
        // A user without a home directory has no contexts. That is an error only for commands that need one.
        let Ok(path) = Self::path() else { return Ok(Self::default()) };
        if !path.try_exists().map_err(|error| path_error(&path, &error))? {
            return Ok(Self::default());
        }
        document::read(&files::read_text(Some(&path))?).map_err(|what| {
            Failure::new(format!("{}: {what}; correct the file or remove it", path.display()))
        })
    }

    /// Replaces the file atomically, in the format that it has. Only its owner can read it.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn save(&self) -> Result<(), Failure> {
        let path = Self::path()?;
        let by_name = match path.extension().and_then(|extension| extension.to_str()) {
            Some("yaml" | "yml") => Format::Yaml,
            Some("json") => Format::Json,
            _ => Format::Toml,
        };
        let by_content = files::read_text(Some(&path)).ok().and_then(|text| Format::of(&text));
        let text = by_content.unwrap_or(by_name).write(self).map_err(Failure::new)?;
        if let Some(dir) = path.parent() {
            files::create_dir(dir, 0o700)?;
        }
        files::replace(&path, &text, 0o600)
    }

    /// Finds a context by name.
    ///
    /// # Errors
    /// When there is none. The message lists the existing ones.
    pub fn get(&self, name: &str) -> Result<Context, Failure> {
        self.contexts.get(name).cloned().ok_or_else(|| {
            let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
            let hint = match known.as_slice() {
                [] => format!("`phalanx context add {name} --servers HOST:PORT` makes it"),
                known => format!("there are: {}", known.join(", ")),
            };
            Failure::usage(format!("no context {name:?} ({hint})"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::OutputFormat;

    fn common(servers: Option<&str>, context: Option<&str>) -> CommonArgs {
        CommonArgs {
            servers: servers.map(|one| vec![one.to_owned()]),
            context: context.map(str::to_owned),
            ca: None,
            certificate: None,
            key: None,
            user: None,
            password_file: None,
            token_file: None,
            namespace: None,
            output: OutputFormat::Table,
            timeout: None,
        }
    }

    fn contexts() -> Contexts {
        let context = |server: &str| Context {
            servers: vec![server.to_owned()],
            namespace: Some(format!("of {server}")),
            timeout: Some(3),
            tls: TlsFiles::default(),
            login: Login::default(),
        };
        let contexts = [("one".to_owned(), context("c1")), ("two".to_owned(), context("c2"))];
        Contexts { current: Some("one".into()), contexts: contexts.into() }
    }

    fn resolve(common: &CommonArgs, variables: &[(&str, &str)]) -> (Vec<String>, String) {
        let variable = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        let found = ClusterConnection::resolve(common, variable, || Ok(contexts())).unwrap();
        (found.servers, found.namespace)
    }

    #[test]
    fn what_is_said_closest_wins() {
        let of = |server: &str, namespace: &str| (vec![server.to_owned()], namespace.to_owned());
        let both = [("PHALANX_SERVERS", "e"), ("PHALANX_CONTEXT", "two")];
        assert_eq!(resolve(&common(Some("s"), Some("two")), &both), of("s", "default"));
        assert_eq!(resolve(&common(None, Some("two")), &both), of("c2", "of c2"));
        assert_eq!(resolve(&common(None, None), &both), of("e", "default"));
        assert_eq!(resolve(&common(None, None), &both[1..]), of("c2", "of c2"));
        assert_eq!(resolve(&common(None, None), &[]), of("c1", "of c1"));
        assert_eq!(resolve(&common(None, None), &[("PHALANX_NAMESPACE", "n")]), of("c1", "n"));
    }

    #[test]
    fn only_a_cluster_that_nobody_named_is_not_waited_for() {
        let when_absent = |common: CommonArgs, saved: Contexts| {
            ClusterConnection::resolve(&common, |_| None, || Ok(saved)).unwrap().when_absent
        };
        assert_eq!(when_absent(common(None, None), Contexts::default()), WhenAbsent::FailIfAttended);
        assert_eq!(when_absent(common(None, None), contexts()), WhenAbsent::NoteAndWait);
        assert_eq!(when_absent(common(Some("s"), None), Contexts::default()), WhenAbsent::NoteAndWait);
        let patient = CommonArgs { timeout: Some(5), ..common(None, None) };
        assert_eq!(when_absent(patient, Contexts::default()), WhenAbsent::Wait);
    }

    #[test]
    fn with_a_ca_nothing_goes_in_the_clear() {
        let with_ca = |servers| CommonArgs { ca: Some("ca.pem".into()), ..common(servers, None) };
        let servers = |common: &CommonArgs| {
            ClusterConnection::resolve(common, |_| None, || Ok(Contexts::default())).map(|to| to.servers)
        };
        let dev = ["https://127.0.0.1:7420", "https://127.0.0.1:7421", "https://127.0.0.1:7422"];
        assert_eq!(servers(&with_ca(None)).unwrap(), dev);
        assert_eq!(servers(&with_ca(Some("c1:1"))).unwrap(), ["https://c1:1"]);
        assert!(servers(&with_ca(Some("http://c1:1"))).is_err());
        let key = |name: &str| (name == "PHALANX_KEY").then(|| "other.key".to_owned());
        let remembered = TlsFiles { certificate: Some("mine.pem".into()), ..TlsFiles::default() };
        let found = TlsFiles::resolve(&common(None, None), key, remembered.clone());
        assert_eq!((found.certificate, found.key), (None, Some("other.key".into())), "not of two places");
        assert_eq!(TlsFiles::resolve(&common(None, Some("prod")), key, remembered.clone()), remembered);
    }

    #[test]
    fn a_token_is_not_mixed_with_a_user_of_another_place() {
        let remembered = Login { token_file: Some("token".into()), ..Login::default() };
        let resolve = |variable: (&str, &str)| {
            let variable = |name: &str| (name == variable.0).then(|| variable.1.to_owned());
            Login::resolve(&common(None, None), variable, remembered.clone())
        };
        assert_eq!(resolve(("OTHER", "")), remembered);
        let ann = resolve(("PHALANX_USER", "ann"));
        assert_eq!((ann.user.as_deref(), ann.token_file), (Some("ann"), None));
        assert_eq!(resolve(("PHALANX_TOKEN_FILE", "new")).token_file, Some("new".into()));
    }

    #[test]
    fn a_context_that_is_not_there_names_those_that_are() {
        let common = common(None, Some("three"));
        let failure = ClusterConnection::resolve(&common, |_| None, || Ok(contexts())).unwrap_err();
        assert_eq!(failure.message, "no context \"three\" (there are: one, two)");
    }

    #[test]
    fn the_file_reads_back_as_it_was_written() {
        let text = toml::to_string(&contexts()).unwrap();
        assert_eq!(toml::from_str::<Contexts>(&text).unwrap(), contexts());
        assert!(toml::from_str::<Contexts>("curent = \"one\"").is_err(), "a misspelt key is refused");
    }
}
