//! Tests the client against a scripted server, with the answers that the documentation of S3 and of its imitators describes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, SystemTime};

use conflux::keep::Bucket;

use super::S3Bucket;

const STALL: &str = "…";

/// Starts a server that gives these answers in order, and reports each request's head. An empty answer closes the connection.
/// An answer that ends with `STALL` leaves it open.
fn serving(answers: Vec<String>) -> (S3Bucket, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (sender, requests) = channel();
    let stall_time =
        if answers.iter().any(|it| it.ends_with(STALL)) { Duration::from_secs(1) } else { Duration::from_secs(60) };
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut stalled = Vec::new();
        for (answer, stream) in answers.into_iter().zip(listener.incoming()) {
            let mut stream = BufReader::new(stream.unwrap());
            let head = Vec::from_iter(stream.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()));
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.read_exact(&mut vec![0; length.unwrap_or(0)]).unwrap();
            drop(sender.send(head.join("\n")));
            stream.get_mut().write_all(answer.trim_end_matches(STALL).as_bytes()).unwrap();
            stalled.extend(answer.ends_with(STALL).then_some(stream));
        }
    });
    let variable = |name: &str| match name {
        "AWS_ENDPOINT_URL" => Some(endpoint.clone()),
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" | "AWS_SESSION_TOKEN" => Some("hunter2".into()),
        _ => None,
    };
    (S3Bucket::with_stall_time("s3://bucket/shop", &variable, stall_time).unwrap(), requests)
}

fn answer(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

fn error(status: u16, headers: &str, code: &str) -> String {
    answer(status, headers, &format!("<Error><Code>{code}</Code><Message>hunter2</Message></Error>"))
}

fn page(keys: &[&str], token: Option<&str>) -> String {
    let contents: String = keys.iter().map(|key| format!("<Contents><Key>{key}</Key></Contents>")).collect();
    let next = token.map(|token| format!("<NextContinuationToken>{token}</NextContinuationToken>")).unwrap_or_default();
    let body = format!(
        "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><EncodingType>url</EncodingType>\
         <IsTruncated>{}</IsTruncated>{next}{contents}</ListBucketResult>",
        token.is_some()
    );
    answer(200, "", &body)
}

#[test]
fn a_list_continues_after_an_empty_page() {
    let (bucket, requests) = serving(vec![page(&[], Some("a+b=")), page(&["shop%2Fbases%2F2"], Some("more"))]);
    assert_eq!(bucket.list("bases", "bases/1").unwrap(), ["bases/2"]);
    let requests = Vec::from_iter(requests.try_iter());
    assert!(requests[0].contains("prefix=shop%2Fbases%2F&start-after=shop%2Fbases%2F1"), "{requests:?}");
    assert!(requests[1].contains("continuation-token=a%2Bb%3D"), "{requests:?}");
}

#[test]
fn a_list_may_repeat_the_name_after_which_it_starts() {
    let list = "<ListBucketResult><Contents><Key>shop/bases/1</Key></Contents></ListBucketResult>";
    assert_eq!(serving(vec![answer(200, "", list)]).0.list("bases", "bases/1"), Ok(Vec::new()));
}

#[test]
fn a_page_that_is_not_a_list_is_not_an_empty_bucket() {
    let (bucket, _) =
        serving(vec![answer(200, "", "<html>Sign in</html>"), answer(404, "", ""), error(404, "", "NoSuchBucket")]);
    assert!(bucket.list("bases", "").unwrap_err().0.contains("not a list"));
    assert!(bucket.list("bases", "").is_err());
    assert!(bucket.list("bases", "").unwrap_err().0.contains("create the bucket \"bucket\""));
}

#[test]
fn transient_failures_are_retried() {
    let cut = answer(200, "", "whole").replace("whole", "wh");
    let (bucket, _) =
        serving(vec![error(503, "", "SlowDown"), String::new(), cut, String::new(), answer(200, "", "whole")]);
    assert_eq!(bucket.get("parts/1").unwrap().unwrap(), b"whole");
    let (bucket, requests) =
        serving(vec![error(400, "", "RequestTimeout"), error(500, "", "InternalError"), answer(200, "", "")]);
    bucket.put("parts/1", b"bytes").unwrap();
    assert_eq!(requests.try_iter().filter(|line| line.starts_with("PUT /bucket/shop/parts/1?")).count(), 3);
}

#[test]
fn a_missing_key_is_an_error_only_for_a_list() {
    let (bucket, _) = serving(vec![error(404, "", "NoSuchKey"); 3]);
    assert_eq!((bucket.get("parts/1"), bucket.delete(&["parts/1".into()])), (Ok(None), Ok(())));
    assert!(bucket.list("bases", "").unwrap_err().0.contains("must not contain the bucket's name"));
}

#[test]
fn signatures_follow_the_clock_of_the_server() {
    // 2100-01-01, at noon.
    let date =
        format!("date: {}\r\n", httpdate::fmt_http_date(SystemTime::UNIX_EPOCH + Duration::from_secs(4_102_488_000)));
    let (bucket, requests) = serving(vec![error(403, &date, "AccessDenied"), answer(200, "", ""), answer(200, "", "")]);
    for _ in 0..2 {
        bucket.put("parts/1", b"").unwrap();
    }
    let is_corrected = Vec::from_iter(requests.try_iter().map(|line| line.contains("X-Amz-Date=21000101T")));
    assert_eq!(is_corrected, [false, true, true]);
}

#[test]
fn refusals_name_the_next_step_and_no_secret() {
    let moved = error(301, "x-amz-bucket-region: eu-west-1\r\n", "PermanentRedirect");
    let (bucket, _) = serving(vec![moved, error(403, "", "SignatureDoesNotMatch")]);
    for advice in ["set AWS_REGION to \"eu-west-1\"", "check AWS_ACCESS_KEY_ID", "cannot upload at 127.0.0.1"] {
        let message = bucket.put("parts/1", b"").unwrap_err().0;
        assert!(message.contains(advice) && !message.contains("hunter2") && !message.contains("X-Amz"), "{message}");
    }
}

#[test]
fn a_request_that_stalls_is_repeated() {
    let half = answer(200, "", "whole").replace("whole", "wh") + STALL;
    let (bucket, _) = serving([vec![STALL.into(), half], vec![answer(200, "", "whole"); 7]].concat());
    assert_eq!(bucket.get("parts/1").unwrap().unwrap(), b"whole");
}

#[test]
fn an_upload_has_the_signed_checksum_that_object_lock_demands() {
    let (bucket, requests) = serving(vec![error(400, "", "BadDigest"), answer(200, "", "")]);
    bucket.put("parts/1", b"abc").unwrap();
    let head = requests.try_iter().nth(1).unwrap();
    assert!(
        head.contains("content-md5: kAFQmDzST7DWlj99KOF/cg==") && head.contains("SignedHeaders=content-md5%3Bhost"),
        "{head}"
    );
}

#[test]
fn the_lists_of_all_providers_are_read() {
    let google = "<ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>";
    let r2 =
        r#"<?xml version="1.0" encoding="UTF-8"?><ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#;
    let b2 = "<?xml version=\"1.0\" encoding=\"UTF-8\" standalone=\"yes\"?>\n<ListBucketResult>\n    <NextContinuationToken/>\n    ";
    for start in [google, r2, b2] {
        let list = format!(
            "{start}<Contents><Key>shop/bases/1+2</Key><ETag>&quot;0&#34;</ETag></Contents></ListBucketResult>"
        );
        let (bucket, _) = serving(vec![error(200, "", "InternalError"), answer(200, "", &list)]);
        assert_eq!(bucket.list("bases", "").unwrap(), ["bases/1+2"]);
    }
    let cut = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    assert!(serving(vec![answer(200, "", cut)]).0.list("bases", "").is_err());
}

#[test]
fn a_full_bucket_is_recognized_at_each_provider() {
    let b2 = "<Error><Code>AccessDenied</Code><Message>Cannot upload files, storage cap exceeded.</Message></Error>";
    let minio = [error(400, "", "XMinioAdminBucketQuotaExceeded"), error(507, "", "XMinioStorageFull")];
    for refusal in minio.into_iter().chain([answer(403, "", b2), error(403, "", "QuotaExceeded")]) {
        let message = serving(vec![refusal]).0.put("parts/1", b"").unwrap_err().0;
        assert!(message.contains("the bucket is full"), "{message}");
    }
}

/// Each entry is its element, its key, its id, and whether it is the latest.
fn versions(entries: &[(&str, &str, &str, bool)], next: Option<&str>) -> String {
    let entry = |(element, key, id, is_latest): &(&str, &str, &str, bool)| {
        format!(
            "<{element}><Key>shop/{key}</Key><VersionId>{id}</VersionId><IsLatest>{is_latest}</IsLatest></{element}>"
        )
    };
    let next = next.map(|key| format!("<IsTruncated>true</IsTruncated><NextKeyMarker>shop/{key}</NextKeyMarker>"));
    let entries = String::from_iter(entries.iter().map(entry));
    answer(200, "", &format!("<ListVersionsResult>{}{entries}</ListVersionsResult>", next.unwrap_or_default()))
}

#[test]
fn hidden_versions_are_erased_before_their_markers() {
    let live = ("Version", "parts/1", "live", true);
    let deleted = [("DeleteMarker", "parts/2", "marker", true), ("Version", "parts/2", "old", false)];
    let longer = ("Version", "parts/22", "other", false);
    let pages = [
        versions(&[live], Some("parts/1")),
        versions(&deleted, None),
        versions(&[deleted[0], deleted[1], longer], None),
    ];
    let (bucket, requests) = serving([&pages[..], &[answer(204, "", ""), answer(204, "", "")]].concat());
    let hidden = bucket.list_hidden("parts", "", None).unwrap();
    assert_eq!(hidden, ["parts/2"]);
    bucket.erase_hidden(&hidden).unwrap();

    let requests = Vec::from_iter(requests.try_iter());
    for (nth, part) in [(1, "key-marker=shop%2Fparts%2F1"), (3, "versionId=old"), (4, "versionId=marker")] {
        assert!(requests[nth].contains(part), "{requests:?}");
    }
}

#[test]
fn a_refused_list_of_versions_matters_only_if_deletions_hide_objects() {
    let stored = answer(200, "", "");
    let (bucket, _) = serving(vec![error(501, "", "NotImplemented"), stored.clone(), answer(204, "", "")]);
    assert_eq!(bucket.list_hidden("parts", "", None), Ok(Vec::new()));

    let marker = answer(204, "x-amz-delete-marker: true\r\n", "");
    let (bucket, _) = serving(vec![error(403, "", "AccessDenied"), stored, marker]);
    assert!(bucket.list_hidden("parts", "", None).unwrap_err().0.contains("keeps the versions of deleted objects"));
}

#[test]
fn a_deletion_that_has_had_no_effect_is_an_error() {
    let (bucket, _) = serving(vec![answer(204, "", ""); 3]);
    bucket.delete(&["parts/1".into()]).unwrap();
    assert!(bucket.delete(&["parts/1".into()]).unwrap_err().0.contains("still lists parts/1"));
    bucket.delete(&["parts/2".into()]).unwrap();
}

#[test]
fn a_list_of_hidden_versions_ends_at_its_limit() {
    let page = versions(&[("Version", "parts/1", "a", true), ("Version", "parts/3", "b", false)], Some("parts/3"));
    let (bucket, requests) = serving(vec![page]);
    assert_eq!(bucket.list_hidden("parts", "", Some("parts/2")), Ok(Vec::new()));
    assert_eq!(requests.try_iter().count(), 1);
}

#[test]
fn the_old_generations_of_google_cloud_storage_hold_up_a_purge() {
    let entry = "<Version><Key>shop/parts/1</Key><Generation>7</Generation><IsLatest>false</IsLatest></Version>";
    let page = answer(200, "", &format!("<ListBucketResult>{entry}</ListBucketResult>"));
    let (bucket, _) = serving(vec![page.clone(), page]);
    let hidden = bucket.list_hidden("parts", "", None).unwrap();
    assert!(bucket.erase_hidden(&hidden).unwrap_err().0.contains("delete them at the provider"));
}
