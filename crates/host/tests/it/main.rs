//! Rules that hold for the configuration of every gateway. A new gateway is covered automatically.

mod kubernetes;

use phalanx_host::{Config, PROTOCOLS};
use phalanx_server::config::{ConfigError, ValueKind, environment_names};

const NODE: &str = "node = { id = 1, data_dir = \"x\" }\n";

fn load(text: &str, keys: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let variables = keys.iter().map(|(key, value)| (environment_names(key)[0].clone(), (*value).to_owned()));
    Config::load(&format!("{NODE}{text}"), variables.collect())
}

fn refusal(text: &str, keys: &[(&str, &str)]) -> ConfigError {
    load(text, keys).err().unwrap_or_else(|| panic!("accepted: {text} {keys:?}"))
}

fn listener_keys() -> impl Iterator<Item = &'static str> {
    PROTOCOLS.0.iter().flat_map(|protocol| protocol.listeners).map(|listener| listener.key)
}

#[test]
fn a_gateway_is_off_unless_a_file_or_a_variable_gives_it_an_address() {
    assert_eq!(load("", &[]).unwrap().listeners().count(), 0);
    for key in listener_keys() {
        let in_file = format!("{key} = \"127.0.0.1:1\"");
        assert_eq!(load(&in_file, &[]).unwrap().listeners().collect::<Vec<_>>(), [(key, "127.0.0.1:1")]);
        for name in environment_names(key) {
            let config = Config::load(&format!("{NODE}{in_file}"), vec![(name, "127.0.0.1:2".to_owned())]);
            assert_eq!(config.unwrap().listeners().collect::<Vec<_>>(), [(key, "127.0.0.1:2")]);
        }
        assert_eq!(load(&in_file, &[(key, "")]).unwrap().listeners().count(), 0);
    }
}

#[test]
fn no_gateway_listens_beyond_loopback_without_tls_unless_that_is_allowed() {
    for key in listener_keys() {
        assert_eq!(refusal("", &[(key, "9000")]).rule, "listen.address");
        assert_eq!(refusal("", &[(key, "0.0.0.0:9000")]).rule, "listen.insecure");
        assert!(load("insecure = true", &[(key, "0.0.0.0:9000")]).is_ok(), "{key}");
    }
}

#[test]
fn a_mistyped_key_section_or_value_is_refused_by_its_name() {
    let mut mistakes = vec![("gateway.nobody".to_owned(), "{}")];
    for protocol in PROTOCOLS.0 {
        let unknown = format!("gateway.{}.no_such_key", protocol.name);
        assert_eq!(refusal("", &[(&unknown, "1")]).rule, "environment.known");
        mistakes.push((unknown, "1"));
        mistakes.push((format!("gateway.{}", protocol.name), "true"));
    }
    for (key, kind) in Config::gateway_keys() {
        mistakes.push((key, if kind == ValueKind::Text { "1" } else { "\"one\"" }));
    }
    for (key, value) in mistakes {
        let error = refusal(&format!("{key} = {value}"), &[]);
        assert_eq!(error.rule, "file.shape");
        assert!(error.message.contains(&key) && error.message.contains("line 2"), "{error}");
    }
}

#[test]
fn each_default_is_accepted_from_its_variable() {
    for protocol in PROTOCOLS.0 {
        for (field, default) in protocol.defaults() {
            let key = format!("gateway.{}.{field}", protocol.name);
            let text = default.as_str().map_or_else(|| default.to_string(), str::to_owned);
            assert!(load("", &[(&key, &text)]).is_ok(), "{key} = {text}");
        }
    }
}

#[test]
fn yaml_and_json_configure_a_node_and_its_gateways() {
    let yaml = "node:\n  id: 1\n  data_dir: x\n  zone: 1\ntls:\nconsole:\n  listen: off\n\
                gateway.sqs.listen: 127.0.0.1:1\npeers:\n- {id: 1, peer: 'a:1', client: 'a:2', zone: 1}\n";
    let json = r#"{"node": {"id": 1, "data_dir": "x"}, "gateway": {"sqs": {"listen": "127.0.0.1:1"}}}"#;
    for text in [yaml, json] {
        let config = Config::load(text, Vec::new()).unwrap();
        assert_eq!(config.listeners().collect::<Vec<_>>(), [("gateway.sqs.listen", "127.0.0.1:1")]);
    }
    for mistake in ["node.id: 2", "wall: {}", "access.enabled:", "wal: {budget_bytes: 1G}"] {
        let error = Config::load(&format!("{yaml}{mistake}\n"), Vec::new()).err().expect(mistake);
        assert!(error.message.contains("line 11"), "{error}");
    }
}

#[test]
fn sizes_and_durations_are_converted_to_the_unit_of_their_key() {
    // The limits of the keys show which number was read.
    for (key, at_limit, beyond_limit) in [
        ("wal.budget_bytes", "320MiB", "320MB"),
        ("scrub.bytes_per_second", "64KiB/s", "63 KiB"),
        ("gateway.amqp.memory_bytes", "64Mi", "63.9Mi"),
        ("gateway.kafka.initial_rebalance_delay_ms", "5m", "5m 1ms"),
        ("gateway.kafka.initial_rebalance_delay_ms", "300,000", "300001"),
    ] {
        assert!(load(&format!("{key} = '{at_limit}'"), &[]).is_ok(), "{key}");
        assert!(load("", &[(key, at_limit)]).is_ok(), "{key}");
        assert_eq!(refusal(&format!("{key} = '{beyond_limit}'"), &[]).rule, key);
        assert_eq!(refusal("", &[(key, beyond_limit)]).rule, key);
    }
    assert!(load("scrub.interval_seconds = '1h'", &[]).is_ok());
    for wrong in ["1M", "500ms", "1MiB", "1.000"] {
        assert_eq!(refusal("", &[("scrub.interval_seconds", wrong)]).rule, "environment.type");
    }
}

#[test]
fn the_rules_of_a_gateway_see_the_node() {
    let access = [("access.enabled", "true"), ("access.password_file", "password")];
    let signed = [("gateway.sqs.listen", "127.0.0.1:9324")];
    assert_eq!(refusal("", &[&access[..], &signed].concat()).rule, "access.key_secret");
    assert!(load("", &[&access[..], &signed, &[("access.key_secret", "secret")]].concat()).is_ok());
}

/// The page is also the list of released keys: one that a gateway drops or renames fails here.
#[test]
fn the_manual_lists_exactly_the_keys_of_the_gateways() {
    let page = include_str!("../../../../docs/operating/configuration.md");
    let rows = page.lines().filter(|line| line.starts_with("| `gateway."));
    let mut described: Vec<&str> = rows.filter_map(|row| row.split('`').nth(1)).collect();
    let mut keys: Vec<String> = Config::gateway_keys().into_iter().map(|(key, _)| key).collect();
    described.sort_unstable();
    keys.sort_unstable();
    assert_eq!(keys, described, "docs/operating/configuration.md needs a row for each key");
}
