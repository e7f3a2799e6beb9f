//! Reads the XML in the answers of S3. It ignores namespaces, which differ between providers.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

/// The texts of an element's children, by their names.
pub(super) type Fields = BTreeMap<String, String>;

/// The first three levels of a document, which are all that the answers of S3 need.
#[derive(Debug, Default)]
pub(super) struct Document {
    pub(super) root: String,
    /// The children of the root that have only text.
    fields: Fields,
    /// The children of the root that have children of their own, with their names.
    pub(super) records: Vec<(String, Fields)>,
}

impl Document {
    /// Returns `None` unless the bytes are a complete document.
    pub(super) fn parse(bytes: &[u8]) -> Option<Document> {
        let mut reader = Reader::from_str(str::from_utf8(bytes).ok()?);
        reader.config_mut().expand_empty_elements = true;
        let mut document = Document::default();
        let mut depth = 0_usize;
        let mut text = String::new();
        let mut record = Fields::new();
        loop {
            match reader.read_event().ok()? {
                Event::Start(_) => {
                    depth += 1;
                    text.clear();
                }
                Event::Text(part) => text.push_str(&part),
                Event::CData(part) => text.push_str(&part),
                Event::GeneralRef(reference) => match reference.resolve_char_ref().ok()? {
                    Some(character) => text.push(character),
                    None => text.push_str(resolve_xml_entity(&reference)?),
                },
                Event::End(end) => {
                    depth = depth.checked_sub(1)?;
                    let name = end.local_name().into_inner().to_owned();
                    let text = std::mem::take(&mut text);
                    match depth {
                        0 => return Some(Document { root: name, ..document }),
                        1 if record.is_empty() => drop(document.fields.insert(name, text)),
                        1 => document.records.push((name, std::mem::take(&mut record))),
                        2 => drop(record.insert(name, text)),
                        _ => {}
                    }
                }
                Event::Eof => return None,
                _ => {}
            }
        }
    }

    /// Returns the text of a child of the root, unless it is missing or empty.
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(|text| text.trim()).filter(|text| !text.is_empty())
    }

    /// Returns a key as it is in the bucket. A provider that has honored `encoding-type=url` says so.
    pub(super) fn decoded_key(&self, key: &str) -> String {
        match self.field("EncodingType") {
            Some("url") => percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned(),
            _ => key.into(),
        }
    }
}

/// Fuzzing hook: reads the bytes as an answer of a bucket.
pub fn fuzz_answer(bytes: &[u8]) {
    let Some(document) = Document::parse(bytes) else { return };
    for text in document.records.iter().flat_map(|(_, fields)| fields.values()) {
        document.decoded_key(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = "<?xml version='1.0'?>\n<s3:List xmlns:s3='x'>\n <Next>a&amp;&#x2B;&#61;</Next><Empty/><EncodingType>url</EncodingType>\
        <Contents><Key>a%2Fb+c</Key><Owner><ID>1</ID></Owner></Contents></s3:List>";

    #[test]
    fn a_document_has_fields_and_records_in_any_namespace() {
        let document = Document::parse(LIST.as_bytes()).unwrap();
        assert_eq!((&*document.root, document.field("Next"), document.field("Empty")), ("List", Some("a&+="), None));
        let [(name, fields)] = &document.records[..] else { panic!("{document:?}") };
        assert_eq!((&**name, document.decoded_key(&fields["Key"])), ("Contents", "a/b c".into()));
    }

    #[test]
    fn a_document_that_is_cut_off_is_refused() {
        for length in 0..LIST.len() {
            assert!(Document::parse(&LIST.as_bytes()[..length]).is_none(), "{length}");
            fuzz_answer(&[&LIST.as_bytes()[..length], &LIST.as_bytes()[length + 1..]].concat());
        }
    }
}
