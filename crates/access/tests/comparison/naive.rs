//! The naive evaluator: a filter is the set of all topics that it matches, in a universe that is one level deeper and one word
//! richer than any filter. Covering and overlapping are then plain set operations.

use std::collections::BTreeMap;
use std::rc::Rc;

use quorate_access::{Applicant, Audience, Changes, Identity, Name, Policy, Rights, Role, WallTime};
use quorate_codec::TopicName;

use crate::topics::{Random, filter, substitute, topic};

const USER: &str = "bob";
const WORDS: [&str; 4] = ["a", "", "$x", USER];
const PATTERN_WORDS: [&str; 6] = ["a", "", "$x", USER, "%u", "%c"];
const CASES_PER_POLICY: u64 = 100;

/// One bit for each topic of the universe.
type Topics = Rc<[u128]>;

struct Universe {
    topics: Vec<TopicName>,
    matched: BTreeMap<String, Topics>,
}

struct NaiveRule {
    is_allow: bool,
    action: &'static str,
    topics: Topics,
}

struct Naive {
    rules: Vec<NaiveRule>,
    is_wide: bool,
}

impl Universe {
    fn new() -> Universe {
        let words = [&WORDS[..], &["other"]].concat();
        let mut deepest: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let mut all = deepest.clone();
        for _ in 1..4 {
            deepest = deepest
                .iter()
                .flat_map(|above| words.iter().map(move |word| format!("{above}/{word}")))
                .collect();
            all.extend(deepest.iter().cloned());
        }
        let topics = all.iter().filter(|text| !text.is_empty()).map(|text| topic(text)).collect();
        Universe { topics, matched: BTreeMap::new() }
    }

    fn matched_by(&mut self, text: &str) -> Topics {
        let compute = || {
            let filter = filter(text);
            let bits = |topics: &[TopicName]| {
                topics.iter().fold(0, |bits, topic| bits << 1 | u128::from(filter.matches(topic)))
            };
            self.topics.chunks(128).map(bits).collect()
        };
        Rc::clone(self.matched.entry(text.to_owned()).or_insert_with(compute))
    }
}

impl Naive {
    fn allows(&self, action: &str, wanted: &Topics, is_shared: bool) -> bool {
        let covers = |rule: &NaiveRule| {
            rule.topics.iter().zip(wanted.iter()).all(|(has, wants)| has & wants == *wants)
        };
        let overlaps =
            |rule: &NaiveRule| rule.topics.iter().zip(wanted.iter()).any(|(has, wants)| has & wants != 0);
        let rules = || self.rules.iter().filter(|rule| rule.action == action);
        rules().any(|rule| rule.is_allow && covers(rule))
            && !rules().any(|rule| !rule.is_allow && if is_shared { overlaps(rule) } else { covers(rule) })
    }
}

/// The same random roles in both forms.
fn draw(random: &mut Random, universe: &mut Universe) -> (Rights, Naive) {
    let user = random.pick(&[Some(USER), Some(USER), None]);
    let client_id = random.pick(&["a", USER]);
    let mut naive = Naive { rules: Vec::new(), is_wide: false };
    let mut changes = Changes::default();
    for number in 0..=random.below(3) {
        let mut role = Role { wide: random.below(20) == 0, ..Role::default() };
        naive.is_wide |= role.wide;
        for _ in 0..random.below(12) {
            let permission = random.pick(&["allow", "allow", "allow", "deny"]);
            let (action, pattern) = (random.pick(&["publish", "subscribe"]), random.filter(&PATTERN_WORDS));
            role.rules.insert(format!("{permission} {action} {pattern}").parse().unwrap());
            let topics = substitute(&pattern, user, client_id).map(|text| universe.matched_by(&text));
            naive.rules.extend(topics.map(|topics| NaiveRule {
                is_allow: permission == "allow",
                action,
                topics,
            }));
        }
        changes.roles.insert(format!("role-{number}").parse().unwrap(), Some(role));
    }
    changes.grants.insert(Audience::Everyone, changes.roles.keys().cloned().collect::<Box<[Name]>>());
    let mut policy = Policy::default();
    policy.apply(changes).unwrap();
    let identity =
        user.map_or(Identity::Anonymous, |user| Identity::Certificate { name: user.parse().unwrap() });
    (policy.admit(&Applicant { identity: &identity, client_id, address: None }, WallTime(0)).unwrap(), naive)
}

#[test]
fn decisions_agree_with_a_naive_evaluator() {
    let mut universe = Universe::new();
    let (mut cases, mut allowed) = (0_u64, [0_u64; 4]);
    for seed in 0..1_000 * crate::scale() {
        let mut random = Random(seed);
        let (rights, naive) = draw(&mut random, &mut universe);
        for _ in 0..CASES_PER_POLICY {
            let kind = random.below(4);
            let text = if kind < 2 { random.topic(&WORDS) } else { random.filter(&WORDS) };
            let wanted = universe.matched_by(&text);
            let (decision, expected) = match kind {
                0 => (rights.publish(&topic(&text)), naive.allows("publish", &wanted, false)),
                1 => (rights.receive(&topic(&text)), naive.allows("subscribe", &wanted, false)),
                2 => (
                    rights.subscribe(&filter(&text)),
                    naive.is_wide || naive.allows("subscribe", &wanted, false),
                ),
                _ => (
                    rights.subscribe(&filter(&format!("$share/g/{text}"))),
                    naive.allows("subscribe", &wanted, true),
                ),
            };
            assert_eq!(decision.is_allowed(), expected, "seed {seed}, kind {kind}, {text}: {decision}");
            cases += 1;
            allowed[kind] += u64::from(expected);
        }
    }
    println!(
        "{cases} cases agree; allowed publishes, deliveries, subscriptions and shared ones: {allowed:?}"
    );
    // A quarter of the cases is of each kind.
    assert!(allowed.iter().all(|count| (cases / 40..cases / 5).contains(count)), "one answer is too rare");
}
