use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::telemetry::LogFormat;

const KEY: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
const TOKEN: &str = "0123456789abcdef";

fn parse(args: &[&str], env: &[(&str, &str)]) -> Result<Config, Faults> {
    let args = std::iter::once("kepler-node").chain(args.iter().copied());
    Config::parse_from(args, env.iter().copied())
}

/// The variables at fault, in order.
fn variables(faults: &Faults) -> Vec<&str> {
    let Faults::Settings(faults) = faults else { panic!("{faults}") };
    faults.iter().map(|fault| fault.variable.as_str()).collect()
}

fn faults(args: &[&str], env: &[(&str, &str)]) -> Vec<String> {
    let faults = parse(args, env).expect_err("there is a fault");
    variables(&faults).into_iter().map(str::to_owned).collect()
}

fn secret_file(text: &str, mode: u32) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file.as_file().set_permissions(std::fs::Permissions::from_mode(mode)).unwrap();
    file
}

#[test]
fn a_node_id_is_enough_and_the_defaults_are_those_of_the_design() {
    let config = parse(&[], &[("NODE_ID", "node-a")]).unwrap();
    assert_eq!(config.node.id.as_str(), "node-a");
    assert_eq!(config.node.data_dir, PathBuf::from("kepler-data/node-a"));
    assert_eq!((config.node.zone, config.node.capacity), (None, None));
    let network = config.network;
    assert_eq!((network.http_port, network.gossip_port, network.transfer_port), (3000, 4000, 5000));
    assert_eq!(network.bind, IpAddr::from([127, 0, 0, 1]));
    assert_eq!(network.advertise, Some(Host::Ip(network.bind)));
    assert!(network.seeds.is_empty());
    let storage = config.storage;
    assert_eq!((storage.replication_factor, storage.chunk_size), (3, 4 << 20));
    assert_eq!((storage.background_bytes_per_second, storage.min_free), (50_000_000, 1 << 30));
    let timing = config.timing;
    let secs = Duration::from_secs;
    assert_eq!((timing.swim_period, timing.ack_grace), (secs(1) / 2, secs(1) / 2));
    assert_eq!((timing.repair_delay, timing.handoff_grace), (secs(30), secs(600)));
    assert_eq!((timing.gc_grace, timing.forget_after), (secs(3600), secs(3600)));
    assert_eq!((timing.scrub_interval, timing.inventory_interval), (secs(604_800), secs(600)));
    assert!(config.security.cluster_keys.is_empty() && config.security.api_tokens.is_empty());
    assert_eq!(config.security.anonymous, Anonymous::None);
}

#[test]
fn flags_win_over_the_environment_and_empty_variables_are_unset() {
    let env = [("NODE_ID", "env"), ("HTTP_PORT", "1"), ("GOSSIP_PORT", ""), ("ZONE", "")];
    let config = parse(&["--node-id", "flag", "--transfer-port=0"], &env).unwrap();
    assert_eq!(config.node.id.as_str(), "flag");
    assert_eq!(
        (config.network.http_port, config.network.gossip_port, config.network.transfer_port),
        (1, 4000, 0)
    );
    assert_eq!(config.node.zone, None);
}

#[test]
fn everything_can_be_set() {
    let env = [
        ("NODE_ID", "n"),
        ("SEEDS", "10.0.0.1:4000, [::1]:4001 ,node-b:4002"),
        ("BIND_ADDR", "0.0.0.0"),
        ("ADVERTISE_ADDR", "Node-A.example"),
        ("CAPACITY", "1.5TiB"),
        ("CLUSTER_KEY", &format!("{KEY},{}", KEY.replace('0', "a"))),
        ("API_TOKEN", TOKEN),
        ("DATA_DIR", "/data"),
        ("LOG_FORMAT", "json"),
        ("LOG_LEVEL", "debug,libp2p=warn"),
        ("REPAIR_DELAY_SECS", "0"),
    ];
    let config = parse(&[], &env).unwrap();
    let seeds: Vec<String> = config.network.seeds.iter().map(ToString::to_string).collect();
    assert_eq!(seeds, ["10.0.0.1:4000", "[::1]:4001", "node-b:4002"]);
    assert_eq!(config.network.advertise, Some(Host::Name("node-a.example".to_owned())));
    assert_eq!(config.node.capacity, Some(3 << 39));
    assert_eq!(config.security.cluster_keys.len(), 2);
    assert_eq!(config.security.cluster_keys[0].expose()[..2], [0, 0x11]);
    assert!(config.security.api_tokens.accept(TOKEN.as_bytes()));
    assert_eq!(config.logs.format, LogFormat::Json);
    assert_eq!(config.timing.repair_delay, Duration::ZERO);
}

#[test]
fn each_variable_refuses_what_it_cannot_be() {
    let long_zone = "z".repeat(64);
    let many_seeds = vec!["a:1"; 65].join(",");
    let cases: &[(&str, &[&str])] = &[
        ("NODE_ID", &["A", "-a", "a b", "ä"]),
        ("HTTP_PORT", &["x", "-1", "65536", "+1", "1.0", "1 1"]),
        ("PUBLIC_URL", &["files.example", "https://files.example/path", "ftp://files.example"]),
        ("TRUSTED_PROXIES", &["proxy.example", "10.0.0.0/33"]),
        ("PLAIN_HTTP_NETWORKS", &["campus.example", "198.51.100.*"]),
        ("S3_PORT", &["x", "65536", "3000"]),
        ("GOSSIP_PORT", &["x", "65536"]),
        ("TRANSFER_PORT", &["x", "65536", "3000"]),
        ("SEEDS", &["a", "a:0", "a:x", "10.0.0.1", ":1", "::1:4000", &many_seeds]),
        ("BIND_ADDR", &["localhost", "1.2.3", "x", "224.0.0.1"]),
        ("HTTP_BIND_ADDR", &["localhost"]),
        ("ADVERTISE_ADDR", &["0.0.0.0", "::", "a b", "256.1.1.1", "a:1"]),
        ("REPLICATION_FACTOR", &["0", "33", "x"]),
        ("CHUNK_SIZE_MB", &["0", "65", "4MiB"]),
        ("REBALANCE_BANDWIDTH_MBPS", &["0", "x", "1000001"]),
        ("HISTORY_DAYS", &["x", "-1", "40000"]),
        ("COMPRESSION", &["zstd", "9"]),
        ("MIN_FREE_MB", &["x", "-1", "99999999999999"]),
        ("THUMBNAIL_CACHE_MB", &["x", "-1", "4097"]),
        ("S3_DOMAIN", &["10.0.0.1", "https://s3.example.com", "a..b"]),
        ("S3_ACCESS_KEY", &["x", "root", "a/b", "without-a-secret"]),
        ("S3_SECRET_KEY", &["short", "without an access key"]),
        ("S3_SECRET_KEY_FILE", &["/nonexistent"]),
        ("S3_BUCKETS", &["a/b", "a:public", ",", "without-a-key"]),
        ("CLUSTER_ID", &["x", KEY, &KEY[..31], "+0112233445566778899aabbccddeeff"]),
        ("ZONE", &["a b", "ä", &long_zone]),
        ("CAPACITY", &["x", "1023K", "-1", "1XB"]),
        (
            "CLUSTER_KEY",
            &["x", &KEY[1..], "0000000000000000000000000000000000000000000000000000000000000000", ","],
        ),
        ("CLUSTER_KEY_FILE", &["/nonexistent", "/tmp", "/dev/null"]),
        ("API_TOKEN", &["short", "with a space in it", "0123456789abcdef,short", "ünter-uns-gesagt-ok"]),
        ("API_TOKEN_FILE", &["/nonexistent"]),
        ("TLS_CERT_FILE", &["/dev/null"]),
        ("TLS_KEY_FILE", &["/dev/null"]),
        ("CHUNK_DIRS", &["/a,/a/", "/a:/a/b", "kepler-data/n", "\"/a", ","]),
        ("BACKUP_DIRS", &["/a,/a/", "kepler-data/n/backup", ","]),
        ("ANONYMOUS", &["write"]),
        ("SWIM_PERIOD_MS", &["9", "60001", "x"]),
        ("ACK_GRACE_MS", &["60001", "x"]),
        ("REPAIR_DELAY_SECS", &["x", "315360001"]),
        ("HANDOFF_GRACE_SECS", &["-1"]),
        ("GC_GRACE_SECS", &["1 moon", "1.5s", "11y"]),
        ("FORGET_AFTER_SECS", &["0"]),
        ("USE_RELAY", &["sometimes"]),
        ("MDNS", &["maybe"]),
        ("UPNP", &["maybe", "on"]),
        ("SCRUB_INTERVAL_SECS", &["0"]),
        ("DATABASE_COPY_INTERVAL_SECS", &["-1", "daily"]),
        ("INVENTORY_INTERVAL_SECS", &["0"]),
        ("PROMISE_SECS", &["1", "121"]),
        ("LOG_FORMAT", &["xml"]),
        ("LOG_LEVEL", &["kepler_node=loud"]),
    ];
    for (variable, values) in cases {
        for value in *values {
            let env = [("NODE_ID", "n"), (variable, value)];
            // A later pair of the same name wins, as it does in a map.
            assert_eq!(faults(&[], &env), [*variable], "{variable}={value}");
            let flag = format!("--{}={value}", variable.to_lowercase().replace('_', "-"));
            let node_id: &[(&str, &str)] = if *variable == "NODE_ID" { &[] } else { &[("NODE_ID", "n")] };
            assert_eq!(faults(&[&flag], node_id), [*variable], "{flag}");
        }
    }
    let tested: Vec<&str> = cases.iter().map(|(variable, _)| *variable).collect();
    for variable in command::variables() {
        assert!(variable == "DATA_DIR" || tested.contains(&variable), "{variable} has no bad values here");
    }
    assert_eq!(faults(&["--data-dir="], &[("NODE_ID", "n")]), ["DATA_DIR"]);
}

#[test]
fn all_faults_are_told_at_once_and_none_tells_a_secret() {
    let secret = "my-secret-but-too";
    let env = [
        ("HTTP_PORT", "x"),
        ("CHUNK_SIZE_MB", "65"),
        ("CLUSTER_KEY", secret),
        ("API_TOKEN", "short-secret"),
        ("BIND_ADDR", "0.0.0.0"),
        ("SEEDS", "nonsense"),
    ];
    let error = parse(&[], &env).unwrap_err();
    assert_eq!(
        variables(&error),
        ["NODE_ID", "HTTP_PORT", "SEEDS", "CHUNK_SIZE_MB", "CLUSTER_KEY", "API_TOKEN"]
    );
    let text = error.to_string();
    assert!(text.starts_with("the configuration has 6 faults:\n  NODE_ID: is required"), "{text}");
    assert!(!text.contains("secret"), "{text}");
}

#[test]
fn off_loopback_a_key_is_required_and_a_token_unless_reads_are_open() {
    let node = ("NODE_ID", "n");
    for bind in ["0.0.0.0", "::", "192.0.2.1"] {
        let bind = ("BIND_ADDR", bind);
        assert_eq!(faults(&[], &[node, bind]), ["CLUSTER_KEY", "API_TOKEN"]);
        assert_eq!(faults(&[], &[node, bind, ("API_TOKEN", TOKEN)]), ["CLUSTER_KEY"]);
        assert_eq!(faults(&[], &[node, bind, ("ANONYMOUS", "read")]), ["CLUSTER_KEY"]);
        assert_eq!(faults(&[], &[node, bind, ("CLUSTER_KEY", KEY)]), ["API_TOKEN"]);
        assert!(parse(&[], &[node, bind, ("CLUSTER_KEY", KEY), ("ANONYMOUS", "read")]).is_ok());
        assert!(parse(&[], &[node, bind, ("CLUSTER_KEY", KEY), ("API_TOKEN", TOKEN)]).is_ok());
    }
    for bind in ["127.0.0.1", "127.0.0.9", "::1"] {
        assert!(parse(&[], &[node, ("BIND_ADDR", bind)]).is_ok());
    }
    assert_eq!(faults(&[], &[node, ("HTTP_BIND_ADDR", "0.0.0.0")]), ["API_TOKEN"]);
    let open = parse(&[], &[node, ("BIND_ADDR", "0.0.0.0"), ("CLUSTER_KEY", KEY), ("ANONYMOUS", "read")]);
    assert_eq!(open.unwrap().network.advertise, None, "all addresses are no address to advertise");
}

#[test]
fn a_token_alone_on_loopback_yields_the_cluster_key() {
    let config = parse(&[], &[("NODE_ID", "n"), ("API_TOKEN", TOKEN)]).unwrap();
    let keys: Vec<String> =
        config.security.cluster_keys.iter().map(|key| hex::encode(key.expose())).collect();
    assert_eq!(keys, ["c43b819c4764f13f714455d9dae7c247892507f5c11150a3f2170368ddea8428"]);
    let config = parse(&[], &[("NODE_ID", "n"), ("API_TOKEN", TOKEN), ("CLUSTER_KEY", KEY)]).unwrap();
    assert_eq!(hex::encode(config.security.cluster_keys[0].expose()), KEY);
}

#[test]
fn a_secret_as_a_flag_is_accepted_with_a_warning() {
    let env = [("NODE_ID", "n"), ("CLUSTER_KEY", KEY), ("API_TOKEN", TOKEN)];
    assert!(parse(&[], &env).unwrap().warnings.is_empty());
    for (flag, value, variable) in
        [("--api-token", TOKEN, "API_TOKEN"), ("--cluster-key", KEY, "CLUSTER_KEY")]
    {
        let warnings = parse(&[flag, value], &env).unwrap().warnings.concat();
        assert!(warnings.contains(&format!("{variable}_FILE")) && !warnings.contains(value), "{warnings}");
    }
}

#[test]
fn every_setting_is_cleaned_of_what_environment_files_leave_in_it() {
    let tokens = secret_file(TOKEN, 0o600);
    let env = [
        ("NODE_ID", "n"),
        ("DATA_DIR", "/nonexistent/data"),
        ("CLUSTER_ID", &KEY[..32]),
        ("CHUNK_DIRS", "/nonexistent/a, /nonexistent/b c"),
        ("ZONE", "attic"),
        ("CAPACITY", "500 GB"),
        ("HTTP_PORT", "8080"),
        ("SEEDS", "a:1, b:2"),
        ("BIND_ADDR", "::"),
        ("CLUSTER_KEY", KEY),
        ("API_TOKEN_FILE", tokens.path().to_str().unwrap()),
        ("GC_GRACE_SECS", "60"),
        ("LOG_LEVEL", "debug"),
    ];
    let clean = format!("{:?}", parse(&[], &env).unwrap());
    for form in ["{}\r", " {} ", "\"{}\"", "'{}'\r", "{}  # environment", "\u{feff}{}"] {
        let typed = env.map(|(variable, value)| (variable, form.replace("{}", value)));
        assert_eq!(format!("{:?}", Config::parse_from(["kepler-node"], typed).unwrap()), clean, "{form:?}");
    }
    let env =
        [("\u{feff}NODE_ID", "n"), ("S3_PORT", "\r"), ("GC_GRACE_SECS", "2h"), ("ACK_GRACE_MS", "1.5s")];
    let config = parse(&[], &env).unwrap();
    assert_eq!(config.network.s3_port, None);
    assert_eq!((config.timing.gc_grace.as_secs(), config.timing.ack_grace.as_millis()), (7200, 1500));
}

#[test]
fn history_is_kept_for_a_week_unless_a_grace_is_set() {
    let days = |env: &[(&str, &str)]| {
        parse(&[], &[&[("NODE_ID", "n")], env].concat()).ok().map(|config| config.storage.history_days)
    };
    assert_eq!((days(&[]), days(&[("GC_GRACE_SECS", "3600")])), (Some(30), Some(0)));
    for (text, expected) in
        [("30", Some(30)), ("2 weeks", Some(14)), ("0", Some(0)), ("12h", None), ("40000", None)]
    {
        assert_eq!(days(&[("GC_GRACE_SECS", "60"), ("HISTORY_DAYS", text)]), expected, "{text}");
    }
}

#[test]
fn a_data_directory_is_expanded_or_refused_and_one_in_use_is_never_left() {
    let data_dir = |text| parse(&[], &[("NODE_ID", "n"), ("HOME", "/home/u"), ("DATA_DIR", text)]);
    assert_eq!(data_dir("~/kepler").unwrap().node.data_dir, PathBuf::from("/home/u/kepler"));
    for bad in ["\"\"", "\"/data", "~other/data", "/srv/$NODE_ID"] {
        assert_eq!(variables(&data_dir(bad).unwrap_err()), ["DATA_DIR"], "{bad}");
    }
    let parent = tempfile::tempdir().unwrap();
    let literal = parent.path().join("data\r");
    std::fs::create_dir(&literal).unwrap();
    std::fs::write(literal.join("identity.key"), KEY).unwrap();
    let config = data_dir(literal.to_str().unwrap()).unwrap();
    assert_eq!((&config.node.data_dir, config.warnings.len()), (&literal, 1));
}

#[test]
fn comments_and_byte_order_marks_in_files_are_ignored() {
    let ruler = "#".repeat(20);
    let saved =
        |text: &str| secret_file(&format!("\u{feff}{ruler}\n{text}\n# old\n").replace('\n', "\r\n"), 0o600);
    let own = rcgen::generate_simple_self_signed(["nas.home".to_owned()]).unwrap();
    let files = [KEY, TOKEN, &own.cert.pem(), &own.key_pair.serialize_pem()].map(saved);
    let variables = ["CLUSTER_KEY_FILE", "API_TOKEN_FILE", "TLS_CERT_FILE", "TLS_KEY_FILE"];
    let mut env: Vec<_> =
        variables.into_iter().zip(files.iter().map(|f| f.path().to_str().unwrap())).collect();
    env.push(("NODE_ID", "n"));
    let security = parse(&[], &env).unwrap().security;
    assert_eq!((security.cluster_keys.len(), security.api_tokens.len()), (1, 1));
    assert!(security.api_tokens.accept(TOKEN.as_bytes()) && security.certificate.is_some());
    for text in [ruler, "=".repeat(20)] {
        let file = secret_file(&text, 0o600);
        assert_eq!(
            faults(&[], &[("NODE_ID", "n"), ("API_TOKEN_FILE", file.path().to_str().unwrap())]),
            ["API_TOKEN_FILE"]
        );
    }
}

#[test]
fn secrets_come_from_private_files_too() {
    let node = ("NODE_ID", "n");
    let keys = secret_file(&format!("{KEY}\n{KEY}\n"), 0o600);
    let tokens = secret_file(&format!("{TOKEN}\n"), 0o400);
    let env = [
        node,
        ("CLUSTER_KEY_FILE", keys.path().to_str().unwrap()),
        ("API_TOKEN_FILE", tokens.path().to_str().unwrap()),
    ];
    let config = parse(&[], &env).unwrap();
    assert_eq!(config.security.cluster_keys.len(), 2);
    assert!(config.security.api_tokens.accept(TOKEN.as_bytes()));

    for mode in [0o660, 0o604, 0o644, 0o620] {
        let open = secret_file(KEY, mode);
        let env = [node, ("CLUSTER_KEY_FILE", open.path().to_str().unwrap())];
        let error = parse(&[], &env).unwrap_err();
        assert_eq!(variables(&error), ["CLUSTER_KEY_FILE"], "{mode:o}");
        assert!(error.to_string().contains("chmod 600"), "{error}");
    }
    for text in ["", "\n\n", "nonsense", &"x".repeat(70_000)] {
        let bad = secret_file(text, 0o600);
        let path = bad.path().to_str().unwrap();
        assert_eq!(faults(&[], &[node, ("CLUSTER_KEY_FILE", path)]), ["CLUSTER_KEY_FILE"]);
        assert_eq!(faults(&[], &[node, ("API_TOKEN_FILE", path)]), ["API_TOKEN_FILE"]);
    }
    let path = keys.path().to_str().unwrap();
    assert_eq!(faults(&[], &[node, ("CLUSTER_KEY", KEY), ("CLUSTER_KEY_FILE", path)]), ["CLUSTER_KEY"]);
}

#[test]
fn a_certificate_comes_with_its_own_key_from_a_private_file() {
    let node = ("NODE_ID", "n");
    let make = || rcgen::generate_simple_self_signed(["nas.home".to_owned()]).unwrap();
    let (own, other) = (make(), make());
    let chain = secret_file(&own.cert.pem(), 0o644);
    let chain = ("TLS_CERT_FILE", chain.path().to_str().unwrap());
    let key_file = |text: String, mode| {
        let file = secret_file(&text, mode);
        let key = ("TLS_KEY_FILE", file.path().to_str().unwrap());
        parse(&[], &[node, chain, key])
    };
    let config = key_file(own.key_pair.serialize_pem(), 0o600).unwrap();
    assert_eq!(config.security.files.len(), 2);
    let certificate = config.security.certificate.unwrap();
    let is_for = |host: &str| certificate.is_for(&host.parse().unwrap());
    assert!(is_for("nas.home") && !is_for("home") && !is_for("10.0.0.1"));
    for (text, mode) in [
        (own.key_pair.serialize_pem(), 0o644),
        (other.key_pair.serialize_pem(), 0o600),
        (own.cert.pem(), 0o600),
        ("nonsense".to_owned(), 0o600),
    ] {
        assert_eq!(variables(&key_file(text, mode).unwrap_err()), ["TLS_KEY_FILE"], "{mode:o}");
    }
    let nonsense = secret_file("nonsense", 0o644);
    let nonsense = ("TLS_CERT_FILE", nonsense.path().to_str().unwrap());
    assert_eq!(faults(&[], &[node, nonsense, ("TLS_KEY_FILE", "/dev/null")]), ["TLS_CERT_FILE"]);
}

#[test]
fn print_config_shows_value_and_source_and_no_secret() {
    let tokens = secret_file(TOKEN, 0o600);
    let path = tokens.path().to_str().unwrap().to_owned();
    let env = [("NODE_ID", "n"), ("CLUSTER_KEY", KEY), ("API_TOKEN_FILE", &path)];
    let config = parse(&["--print-config", "--http-port", "0"], &env).unwrap();
    assert!(config.print_config);
    let text = config.describe();
    let line = |variable: &str| {
        let found = text.lines().find(|l| l.starts_with(&format!("{variable}=")));
        found
            .unwrap_or_else(|| panic!("{variable} is missing in\n{text}"))
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(line("NODE_ID"), "NODE_ID=n # environment");
    assert_eq!(line("HTTP_PORT"), "HTTP_PORT=0 # flag");
    assert_eq!(line("GOSSIP_PORT"), "GOSSIP_PORT=4000 # default");
    assert_eq!(line("CLUSTER_KEY"), "CLUSTER_KEY=(hidden, 1) # environment");
    assert_eq!(line("API_TOKEN_FILE"), format!("API_TOKEN_FILE={path} # environment"));
    assert_eq!(line("DATA_DIR"), "DATA_DIR=kepler-data/n # default");
    for variable in command::variables() {
        line(variable);
    }
    for shown in [text.clone(), format!("{config:?}")] {
        assert!(!shown.contains(KEY) && !shown.contains(TOKEN), "{shown}");
    }
}

#[test]
fn usage_faults_are_told_by_the_command_line_itself() {
    for args in [&["--nonsense"][..], &["extra"], &["--http-port"], &["--node-id", "a", "--node-id", "b"]] {
        assert!(matches!(parse(args, &[("NODE_ID", "n")]), Err(Faults::Usage(_))), "{args:?}");
    }
    let Err(Faults::Usage(help)) = parse(&["--help"], &[]) else { panic!("help ends here") };
    assert_eq!(help.kind(), clap::error::ErrorKind::DisplayHelp);
    let text = COMMAND.clone().render_help().to_string();
    for shown in ["--node-id", "[env: NODE_ID]", "[default: 3000]", "Security:", "--print-config"] {
        assert!(text.contains(shown), "{shown} is missing in\n{text}");
    }
}

proptest! {
    #[test]
    fn no_value_makes_the_parser_panic(which in 0..29usize, value in "\\PC{0,30}|[0-9a-f:.,\\[\\]-]{0,40}") {
        let variable = command::variables()[which];
        // Files are not opened by chance.
        if !variable.ends_with("_FILE") {
            let _ = parse(&[], &[("NODE_ID", "n"), (variable, &value)]);
        }
    }
}

#[test]
fn no_value_of_any_variable_harms_the_reader() {
    use std::os::unix::ffi::OsStringExt;
    let examples =
        ["10.0.0.1:4000,[::1]:4001,node-b:4002", "1.5TiB", KEY, "0123456789abcdef,", "info,a::b=debug"];
    let examples = examples.map(|text| text.as_bytes().to_vec());
    let mut variables = command::variables();
    // What they name would be read.
    variables.retain(|variable| !variable.ends_with("_FILE"));
    assert!(variables.len() > 20, "{variables:?}");
    let seeds = if std::env::var("FULL").is_ok_and(|full| full == "1") { 60 } else { 10 };
    let mut taken = 0;
    for variable in &variables {
        kepler_testkit::fuzz::bears_anything(&examples, 1 << 14, seeds, |bytes| {
            let value = OsString::from_vec(bytes.to_vec());
            let env = [(OsString::from("NODE_ID"), OsString::from("n")), (variable.into(), value)];
            match Config::parse_from(["kepler-node"], env) {
                Ok(config) => {
                    drop(config.describe());
                    taken += 1;
                }
                Err(faults) => assert!(!faults.to_string().is_empty()),
            }
        });
    }
    assert!(taken > 10, "only {taken} values were understood");
}

#[test]
fn print_config_checks_chunk_dirs_and_creates_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().to_str().unwrap();
    std::fs::create_dir(dir.path().join("disk")).unwrap();
    std::fs::write(dir.path().join("file"), "").unwrap();
    let printed = |list: &str| {
        let (data, list) = (format!("{root}/data"), list.replace('@', root));
        parse(&["--print-config"], &[("NODE_ID", "n"), ("DATA_DIR", &data), ("CHUNK_DIRS", &list)])
    };
    for refused in ["@/disk,@/disk", "@/disk,@/disk/inner", "@/data", ",", "@/disk,\"\""] {
        assert!(printed(refused).is_err(), "{refused}");
    }
    let warnings = printed("@/disk,@/typo,@/file").unwrap().warnings;
    let [typo, file] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(typo.contains("does not exist") && file.contains("is not a folder"), "{warnings:?}");
    assert_eq!(std::fs::read_dir(root).unwrap().count(), 2);
}
