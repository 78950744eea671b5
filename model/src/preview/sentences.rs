//! Collects any number of names into sentences of bounded length.

use crate::{escape, units};

const NAMES_MAX: usize = 10;

/// A bucket, object, user or other thing that a sentence names.
pub(super) struct Subject {
    noun: &'static str,
    name: String,
}

impl Subject {
    pub(super) fn new(noun: &'static str, name: &str) -> Self {
        let name = escape::line(name);
        Self { noun, name }
    }
}

/// One sentence for each template and noun, in the order of their first use.
#[derive(Default)]
pub(super) struct Sentences(Vec<Sentence>);

#[derive(Default)]
struct Sentence {
    template: String,
    noun: &'static str,
    count: usize,
    first_names: Vec<String>,
    last_name: String,
}

impl Sentences {
    /// `template` contains `{count}` and `{names}`. A subject that is added several times in a row counts once.
    pub(super) fn add(&mut self, template: &str, subject: &Subject) {
        let is_same = |sentence: &Sentence| sentence.template == template && sentence.noun == subject.noun;
        let position = self.0.iter().position(is_same).unwrap_or(self.0.len());
        if position == self.0.len() {
            self.0.push(Sentence {
                template: template.to_owned(),
                noun: subject.noun,
                ..Sentence::default()
            });
        }
        let sentence = &mut self.0[position];
        if sentence.last_name != subject.name {
            sentence.last_name.clone_from(&subject.name);
            sentence.count += 1;
            if sentence.count <= NAMES_MAX {
                sentence.first_names.push(subject.name.clone());
            }
        }
    }

    pub(super) fn into_text(self) -> Vec<String> {
        let text = |sentence: Sentence| {
            let mut names = sentence.first_names.join(", ");
            if sentence.count > NAMES_MAX {
                names = format!("{names} and {} more", sentence.count - NAMES_MAX);
            }
            let count = units::count(sentence.count, sentence.noun);
            // The names come last, because they may contain a placeholder.
            sentence
                .template
                .replace("{count}", &count)
                .replace("{names}", &names)
        };
        self.0.into_iter().map(text).collect()
    }
}
