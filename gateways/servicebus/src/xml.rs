//! A tree of XML elements, read within limits.
//!
//! Prefixes are dropped and never resolved, because the Python SDK sends some that it does not declare.

use phalanx_gateway::quote::write_xml_text;
use quick_xml::Reader;
use quick_xml::escape::{resolve_xml_entity, unescape};
use quick_xml::events::{BytesRef, BytesStart, Event};

/// A parameter of a default rule is at depth 8.
const DEPTH_MAX: usize = 32;
/// Elements and attributes of one document.
const NODES_MAX: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Element {
    /// The element's name. Parsing drops its prefix; writing uses it unchanged.
    pub(crate) name: String,
    pub(crate) attributes: Vec<(String, String)>,
    pub(crate) children: Vec<Element>,
    /// The element's text, not trimmed.
    pub(crate) text: String,
}

impl Element {
    pub(crate) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    pub(crate) fn leaf(name: &str, text: impl ToString) -> Self {
        Self { text: text.to_string(), ..Self::new(name) }
    }

    pub(crate) fn with_attribute(mut self, name: &str, value: &str) -> Self {
        self.attributes.push((name.to_owned(), value.to_owned()));
        self
    }

    pub(crate) fn with_child(mut self, child: Self) -> Self {
        self.children.push(child);
        self
    }

    pub(crate) fn with_children(mut self, children: impl IntoIterator<Item = Self>) -> Self {
        self.children.extend(children);
        self
    }

    /// The first child with this name, in any case, unless it is `nil`.
    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name.eq_ignore_ascii_case(name) && !child.is_nil())
    }

    pub(crate) fn child_text(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| child.text.as_str())
    }

    /// Returns an attribute by its name without a prefix.
    pub(crate) fn attribute(&self, name: &str) -> Option<&str> {
        let found = self.attributes.iter().find(|(key, _)| local_name(key) == name);
        found.map(|(_, value)| value.as_str())
    }

    pub(crate) fn is_nil(&self) -> bool {
        self.attribute("nil") == Some("true")
    }

    /// Reads a document that has no document type, and so no entities of its own.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut reader = Reader::from_str(text);
        let mut tree = TreeBuilder::default();
        reader.config_mut().expand_empty_elements = true;
        loop {
            let added = match reader.read_event() {
                Ok(Event::Eof) => return tree.finish(),
                Ok(event) => tree.add(&event),
                Err(error) => Err(error.to_string()),
            };
            added.map_err(|why| format!("at byte {}: {why}", reader.buffer_position()))?;
        }
    }

    pub(crate) fn to_xml(&self) -> String {
        let mut output = String::new();
        self.write(&mut output);
        output
    }

    fn write(&self, output: &mut String) {
        output.extend(["<", &self.name]);
        for (name, value) in &self.attributes {
            output.extend([" ", name, "=\""]);
            write_xml_text(value, output);
            output.push('"');
        }
        output.push('>');
        write_xml_text(&self.text, output);
        for child in &self.children {
            child.write(output);
        }
        output.extend(["</", &self.name, ">"]);
    }
}

#[derive(Default)]
struct TreeBuilder {
    /// The innermost open element. Outside of the root it is the document.
    current: Element,
    ancestors: Vec<Element>,
    node_count: usize,
}

impl TreeBuilder {
    fn add(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::Start(start) => self.open(start)?,
            Event::End(_) => {
                let parent = self.ancestors.pop().ok_or("an end tag has no start tag")?;
                let child = std::mem::replace(&mut self.current, parent);
                self.current.children.push(child);
            }
            Event::Text(text) => self.current.text += text,
            Event::CData(text) => self.current.text += text,
            Event::GeneralRef(reference) => self.add_reference(reference)?,
            Event::DocType(_) => return Err("a document type (DTD) is not allowed".to_owned()),
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, start: &BytesStart<'_>) -> Result<(), String> {
        if self.ancestors.len() == DEPTH_MAX {
            return Err(format!("elements are nested more than {DEPTH_MAX} deep"));
        }
        self.count_node()?;
        let mut element = Element::new(local_name(start.name().0));
        // Of a repeated attribute the first counts.
        for attribute in start.attributes().with_checks(false) {
            self.count_node()?;
            let attribute = attribute.map_err(|error| error.to_string())?;
            let value = unescape(&attribute.value).map_err(|error| error.to_string())?;
            element = element.with_attribute(attribute.key.0, &value);
        }
        self.ancestors.push(std::mem::replace(&mut self.current, element));
        Ok(())
    }

    fn add_reference(&mut self, reference: &BytesRef<'_>) -> Result<(), String> {
        match reference.resolve_char_ref().map_err(|error| error.to_string())? {
            Some(character) => self.current.text.push(character),
            None => {
                let predefined = resolve_xml_entity(reference);
                self.current.text += predefined.ok_or("only the five entities of XML itself are allowed")?;
            }
        }
        Ok(())
    }

    fn count_node(&mut self) -> Result<(), String> {
        self.node_count += 1;
        if self.node_count > NODES_MAX {
            return Err(format!("there are more than {NODES_MAX} elements and attributes"));
        }
        Ok(())
    }

    fn finish(self) -> Result<Element, String> {
        if !self.ancestors.is_empty() {
            return Err(format!("the element {:.64} is not closed", self.current.name));
        }
        let [root] = self.current.children.try_into().map_err(|_| "there must be one root element")?;
        Ok(root)
    }
}

fn local_name(name: &str) -> &str {
    name.rsplit_once(':').map_or(name, |(_, local)| local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text() {
        let text = " </a> &amp; \"ä\"\r\n]]>";
        let element = Element::new("a").with_attribute("b", text).with_child(Element::leaf("c", text));
        assert_eq!(Element::parse(&element.to_xml()).unwrap(), element);
        assert_eq!(Element::leaf("a", "\u{1}").to_xml(), "<a>\u{FFFD}</a>");
    }

    #[test]
    fn prefixes_need_no_declaration_and_nil_is_absent() {
        let text = "\u{FEFF}<?xml version='1.0'?><a><!--x--><p:B>1<![CDATA[<]]></p:B><c i:nil='true'/></a>";
        let root = Element::parse(text).unwrap();
        assert_eq!((root.child_text("b"), root.child("c")), (Some("1<"), None));
    }

    #[test]
    fn entities_and_documents_beyond_the_limits_are_refused_with_the_cause() {
        for (text, cause) in [
            ("<!DOCTYPE a [<!ENTITY b 'c'>]><a>&b;</a>", "DTD"),
            ("<a>&b;</a>", "five entities"),
            (&"<a>".repeat(100_000), "32 deep"),
            (&format!("<a>{}</a>", "<b/>".repeat(NODES_MAX)), "more than 10000"),
            (&format!("<a{}/>", " b=''".repeat(NODES_MAX)), "more than 10000"),
            ("<a><b/>", "not closed"),
            ("{}", "one root"),
        ] {
            let error = Element::parse(text).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
