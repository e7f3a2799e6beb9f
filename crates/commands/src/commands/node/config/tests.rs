//! Tests of merging the flags with the configuration file.

use std::time::Duration;

use super::*;

fn flags(list: &[&str]) -> NodeArguments {
    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        arguments: NodeArguments,
    }
    let line = ["node"].iter().chain(list);
    <Line as clap::Parser>::try_parse_from(line).unwrap_or_else(|error| panic!("{error}")).arguments
}

/// Merges the settings of a node that runs in memory unless it has a directory.
fn merged(list: &[&str], file: &str) -> Result<NodeSettings, String> {
    let mut file = File::parse(file).map_err(|error| error.to_string())?;
    file.in_memory = file.data.is_none();
    merge(None, flags(list), None, file).map_err(|refusal| refusal.to_string())
}

#[test]
fn flags_override_the_file_and_nodes_share_one_peer_list() {
    let file = "id = \"a\"\ndata = \"./a\"\nheartbeat-interval = \"20ms\"\n\
                    [peers]\na = \"127.0.0.1:7001\"\nb = \"127.0.0.1:7002\"\nc = \"127.0.0.1:7003\"\n";
    let settings = merged(&["--id", "b", "--deadline", "3s"], file).expect("it is complete");
    assert_eq!(settings.id, "b");
    let ChannelSettings::Tcp { listen, peers, .. } = &settings.medium else { panic!("nobody named a channel") };
    assert_eq!(listen, "127.0.0.1:7002");
    assert_eq!(peers.keys().map(String::as_str).collect::<Vec<_>>(), ["a", "c"]);
    assert_eq!(settings.founders.to_string(), "a, b, c");
    assert_eq!(settings.timing.heartbeat_interval, Some(Duration::from_millis(20)));
    assert_eq!(settings.timing.deadline, Some(Duration::from_secs(3)));
    let named = merged(&["--peers", "x=10.0.0.1:1,y=10.0.0.2:1", "--listen", "tcp://0.0.0.0:9"], file);
    let named = named.expect("it is complete");
    assert_eq!(named.founders.to_string(), "a, x, y");
    assert!(matches!(&named.medium, ChannelSettings::Tcp { listen, .. } if listen == "0.0.0.0:9"));
    let sized = merged(&["--cluster-size", "1"], file).expect("it is complete");
    assert_eq!(sized.founders, Founders::Size(1));
}

#[test]
fn a_channel_replaces_peer_addresses() {
    let file = "id = \"a\"\nchannel = \"redis://h/?channel=words\"\ncluster-key-file = \"k\"\ncluster-size = 3\n";
    let settings = merged(&[], file).expect("it is complete");
    let redis = ChannelSettings::Redis {
        url: "redis://h/?channel=words".into(),
        key_file: Some("k".into()),
        ca: None,
        identity: None,
    };
    assert_eq!((settings.medium, settings.founders), (redis, Founders::Size(3)));
    let list =
        ["--id", "a", "--channel", "wss://h/r", "--cluster-size", "3", "--room-token-file", "t", "--tls-ca", "c"];
    let settings = merged(&list, "[peers]\nb = \"h:1\"\n").expect("flags win");
    let token_file = Some("t".into());
    let ca = Some("c".into());
    assert_eq!(settings.medium, ChannelSettings::Relay { url: "wss://h/r".into(), key_file: None, token_file, ca });
    let settings = merged(&["--listen", "h:1", "--peers", "b=h:2"], &file.replace("cluster-key-file", "data"));
    assert!(matches!(settings.expect("flags win").medium, ChannelSettings::Tcp { .. }));
}

#[test]
fn errors_name_the_invalid_channel_setting() {
    let error = |list: &[&str], file: &str| merged(&[&["--id", "a"], list].concat(), file).expect_err("it is wrong");
    assert!(error(&["--channel", "ws://h:1/r"], "").starts_with("--cluster-size is missing"));
    let both = error(&["--cluster-size", "3"], "channel = \"ws://h:1/r\"\n[peers]\nb = \"h:1\"\n");
    assert!(both.starts_with("the configuration file sets both channel and peers"), "{both}");
    assert!(error(&["--channel", "tcp://h:1"], "").contains("--listen"));
    let bare = error(&["--channel", "redis:secret"], "");
    assert!(bare.contains("redis://HOST/?channel=NAME") && !bare.contains("secret"), "{bare}");
    assert!(error(&["--channel", "redis://h/?channel=w", "--room-token-file", "t"], "").contains("for a relay"));
    assert!(error(&["--channel", "ws://h:1/r", "--tls-ca", "c"], "").contains("for wss://"));
    let cert = ["--channel", "ws://h:1/r", "--tls-cert", "c", "--tls-key", "k", "--tls-ca", "a"];
    assert!(error(&cert, "").contains("--cluster-key-file"));
    let token = error(&["--listen", "h:1", "--cluster-size", "1", "--room-token-file", "t"], "");
    assert!(token.starts_with("--room-token-file requires --channel"), "{token}");
}

#[test]
fn errors_name_the_invalid_option() {
    let error = |list: &[&str], file: &str| merged(list, file).expect_err("it is wrong");
    assert_eq!(error(&[], ""), "--id is missing: name this node, as in --id a");
    assert!(error(&["--id", "a"], "").starts_with("--listen is missing"));
    let unnamed = error(&["--id", "d"], "[peers]\na = \"h:1\"\nb = \"h:2\"\n");
    assert!(unnamed.ends_with("\"d\" is not one of the peers, which are a, b"), "{unnamed}");
    assert!(error(&["--id", "a", "--listen", "udp://x:1"], "").contains("udp://"));
    assert!(error(&["--id", "a", "--listen", "x:1"], "").contains("--cluster-size 1"));
    assert_eq!(error(&["--id", "a", "--peers", "b=x:1,b=y:1"], ""), "--peers names \"b\" twice");
    let half = error(&["--id", "a", "--listen", "x:1", "--cluster-size", "1", "--tls-key", "k"], "");
    assert_eq!(half, "a certificate requires its key and its authority: --tls-cert and --tls-ca are missing");
    assert!(error(&[], "id = \"a\"\nidd = \"b\"\n").starts_with("line 2: unknown field `idd`"));
    let quotes = error(&[], "id = “a”\n");
    assert_eq!(quotes, "line 1: “ is a typographic quote: write plain ones, as in id = \"a\"");
    for text in ["./a", "/a", "a", "C:\\a", "10.0.0.1:7001"] {
        let bare = error(&[], &format!("id = \"a\"\ndata = {text}\n"));
        assert_eq!(bare, "line 2: a string must be quoted: write data = \"...\"");
    }
    let windows = error(&[], "data = \"C:\\data\"\n");
    assert!(windows.ends_with("write single quotes, as in data = 'C:\\data'"), "{windows}");
    let space = error(&[], "id\u{a0}= \"a\"\n");
    assert_eq!(space, "line 1: there is an invisible character (U+00A0): write a plain space");
    assert!(error(&[], "id = \"a”\n").contains("” is a typographic quote"));
    assert!(error(&[], "idd = \"“a\u{a0}b”\"\n").starts_with("line 1: unknown field `idd`"));
    assert!(error(&[], "peers = \"b=h:1\"").contains("a table, as in [peers] with a line b ="));
    assert!(error(&[], "deadline = \"5y\"").contains("\"5y\" is not a duration"));
    assert_eq!(error(&[], "id = 7"), "line 1: a quoted string is expected, got integer 7");
    let size = error(&[], "id = \"a\"\ncluster-size = \"x\"");
    assert_eq!(size, "line 2: a whole number is expected, got string \"x\"");
    let whole = ["--id", "a", "--listen", "x:1", "--cluster-size", "1"];
    assert!(error(&[&whole[..], &["--token-file", "t"]].concat(), "").contains("pass --http HOST:PORT"));
    assert!(error(&whole, "token-file = \"t\"").contains("pass --http HOST:PORT"));
    assert!(error(&[&whole[..], &["--www", "w"]].concat(), "").contains("pass --http HOST:PORT"));
    assert!(error(&whole, "cors = [\"*\"]").contains("pass --http HOST:PORT"));
    for wrong in ["app.example", "https://app.example/page", "https://*.example", "wss://app.example", "https://"] {
        let served = [&whole[..], &["--http", "127.0.0.1:1", "--cors", wrong]].concat();
        assert!(error(&served, "").contains("is not an origin: write the scheme"), "{wrong}");
    }
    assert!(error(&[&whole[..], &["--moved"]].concat(), "").contains("pass --data DIR"));
    assert!(merged(&[&whole[..], &["--moved"]].concat(), "data = \"d\"").is_ok());
    assert!(error(&whole, "machine = \"m\"").contains("pass --data DIR"));
    let named = merged(&[&whole[..], &["--machine", "n", "--data", "d"]].concat(), "machine = \"m\"");
    assert_eq!(named.map(|settings| settings.machine), Ok(Some("n".into())));
}

#[test]
fn addresses_parse_in_any_spelling_and_errors_name_the_option() {
    let file = "id = \"a\"\nlisten = \"TCP://10.0.0.1:1/\"\n[peers]\nb = \"tcp://10.0.0.2:1\"\n";
    let settings = merged(&["--http", "http://127.0.0.1:8001/"], file).expect("it is complete");
    let ChannelSettings::Tcp { listen, peers, .. } = &settings.medium else { panic!("nobody named a channel") };
    assert_eq!(
        (&**listen, &*peers["b"], settings.http.as_deref()),
        ("10.0.0.1:1", "10.0.0.2:1", Some("127.0.0.1:8001"))
    );
    for (option, message) in [
        (["--http", "8001"], "--http is \"8001\": it is a port without a host"),
        (["--http", "https://h:1"], "--http is \"https://h:1\": https:// is not supported here"),
        (["--advertise", "0.0.0.0:1"], "--advertise is \"0.0.0.0:1\": 0.0.0.0 stands for all addresses"),
        (["--advertise", "http://h:1"], "--advertise is \"http://h:1\": http:// is not"),
        (["--listen", "::1:7001"], "--listen is \"::1:7001\": an IPv6 address must be in brackets: write [::1]:7001"),
        (["--peers", "b=h"], "the address of \"b\" in --peers is \"h\": it has no port"),
    ] {
        let error = merged(&option, file).expect_err(message);
        assert!(error.starts_with(message), "{error}");
    }
}

#[test]
fn options_for_users_are_equal_as_flags_and_keys() {
    let alone = "id = 'a'\nlisten = 'h:1'\ncluster-size = 1\n";
    let line = "--users h:2 --guests --issuer https://h --audience shop --issuer-key k --origin https://a --origin \
                    https://b --trusted-proxy ::1 --web-key-file w --user-rate 1 --address-rate 2 --user-sockets 3 --address-sockets 4";
    let keys = "users = 'h:2'\nguests = true\nissuer = 'https://h'\naudience = 'shop'\nissuer-key = 'k'\n\
                    origin = ['https://a', 'https://b']\ntrusted-proxy = ['::1']\nweb-key-file = 'w'\nuser-rate = 1\naddress-rate = 2\n\
                    user-sockets = 3\naddress-sockets = 4\n";
    let file = format!("{alone}{keys}");
    let settings = merged(&line.split(' ').collect::<Vec<_>>(), alone).expect("it is complete");
    assert_eq!(settings.private_files(), ["k", "w"].map(PathBuf::from));
    assert_eq!(merged(&[], &file), Ok(settings));
    let replaced = merged(&["--issuer", "https://other"], &file).expect("flags win").users.expect("it has users");
    assert_eq!(replaced.to_string(), "as guests, or with tokens for \"shop\" from https://other");
    let error = merged(&[], "issuer = 1").expect_err("it is wrong");
    assert!(error.ends_with("a quoted string or a list of quoted strings is expected"), "{error}");
}

#[test]
fn an_option_under_peers_is_not_a_node() {
    let file = |line: &str| format!("id = \"a\"\nlisten = \"h:1\"\n[peers]\nb = \"h:2\"\n{line}\n");
    let error = |line: &str| merged(&[], &file(line)).expect_err("it is wrong");
    assert!(
        error("http = \"127.0.0.1:8001\"").starts_with("line 5: http is below [peers]"),
        "{}",
        error("http = \"h:1\"")
    );
    assert!(error("  cluster-size = 3").starts_with("line 5: cluster-size is below [peers]"));
    assert!(error("HTTP = \"h:1\"").starts_with("line 5: HTTP is below [peers]"));
    assert!(error("app = \"words.js\"").starts_with("line 5: app is below [peers]"));
    assert!(error("token_file = \"tokens\"").starts_with("line 5: token_file is below [peers]"));
    assert_eq!(error("c = 3"), "line 5: the address of \"c\" must be a quoted string, got integer");
    assert_eq!(error("check = true"), "line 5: the address of \"check\" must be a quoted string, got boolean");
    let named = merged(&[], &file("\"http\" = \"h:3\"")).expect("a node may be called so");
    assert_eq!(named.founders.to_string(), "a, b, http");
    // These values are addresses and not paths, so the lines name nodes.
    let named = merged(&[], &file("app = \"h:3\"\ncheck = \"h:4\"\nconfig = \"h:5\"\ndata = \"10.0.0.2:7001\""))
        .expect("nodes may be called so");
    assert_eq!(named.founders.to_string(), "a, app, b, check, config, data");
    let dotted = "id = \"a\"\nlisten = \"h:1\"\npeers.data = \"h:3\"\n";
    assert_eq!(merged(&[], dotted).expect("a node may be called so").founders.to_string(), "a, data");
}

#[test]
fn room_and_effect_options_are_equal_as_flags_and_keys() {
    let alone = "id = 'a'\nlisten = 'h:1'\ncluster-size = 1\n";
    let line = "--effect a=http://h/a --effect b=http://h/b --effect-secret-file s --effects-running 2 \
                --effect-timeout a=2m --release-effects 3 --rooms-max 4 --room-bytes-max 5";
    let keys = "effect = ['a=http://h/a', 'b=http://h/b']\neffect-secret-file = 's'\neffects-running = 2\n\
                effect-timeout = 'a=2m'\nrelease-effects = 3\nrooms-max = 4\nroom-bytes-max = 5\n";
    let settings = merged(&line.split(' ').collect::<Vec<_>>(), alone).expect("it is complete");
    assert_eq!(settings.private_files(), [PathBuf::from("s")]);
    assert_eq!(merged(&[], &format!("{alone}{keys}")), Ok(settings));
}

#[test]
fn history_flags_override_the_keys() {
    let alone = "id = 'a'\nlisten = 'h:1'\ncluster-size = 1\ndata = 'a'\n";
    let file = format!("{alone}audit = true\nhistory = '7d'\n");
    let history = |list: &[&str], file: &str| merged(list, file).expect("it is complete").history;
    assert_eq!(history(&[], &file), history(&["--audit", "--history", "7d"], alone));
    let overridden = HistoryOptions { audit: Some(false), history: "2GB".parse().ok(), forget_after: None };
    assert_eq!(history(&["--audit=false", "--history", "2GB"], &file), overridden);
    let error = merged(&[], &format!("{alone}history = 'long'")).expect_err("it is not a limit");
    assert!(error.starts_with("line 5: ") && error.contains("long"), "{error}");
}
