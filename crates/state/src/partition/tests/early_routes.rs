//! Routes that nodes announce for a partition, in every order with the partition's own announcements and withdrawals.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A SUBSCRIBE without its SUBACK.
struct Subscribing {
    filters: Vec<SubscribeFilter>,
    /// How far control must apply the outbox, once the partition has answered.
    needs: Option<StreamSeq>,
}

/// A client on a node of its own.
struct Subscriber {
    held: Held,
    to_partition: VecDeque<Command>,
    early_routes: VecDeque<TopicFilter>,
    subscribing: Option<Subscribing>,
    /// Acknowledged at QoS 1, and not given up.
    promised: BTreeSet<TopicFilter>,
}

/// A partition, its subscribers, and as much of control as concerns it.
struct Model {
    group: Driven<Partition>,
    random: Random,
    subscribers: Vec<Subscriber>,
    /// Control's routes after each of its steps, and how far it had applied the outbox then. Nodes may lag.
    control: Vec<(BTreeSet<TopicFilter>, StreamSeq)>,
    /// The SUBSCRIBEs that needed nothing from the outbox.
    fast: usize,
}

impl Model {
    fn new(seed: u64) -> Model {
        let mut group = with(|config| config.subscriptions_per_session_max = 2);
        let subscriber = |conn| Subscriber {
            held: group.connect(&format!("client-{conn}"), conn),
            to_partition: VecDeque::new(),
            early_routes: VecDeque::new(),
            subscribing: None,
            promised: BTreeSet::new(),
        };
        let subscribers = (1..=2).map(subscriber).collect();
        Model { group, random: Random(seed), subscribers, control: vec![Default::default()], fast: 0 }
    }

    fn now(&self) -> (BTreeSet<TopicFilter>, StreamSeq) {
        self.control.last().unwrap().clone()
    }

    fn begin(&mut self, who: usize) {
        let lag = self.random.below(4) as usize;
        let (routes, applied) = &self.control[self.control.len().saturating_sub(1 + lag)];
        let subscriber = &mut self.subscribers[who];
        let Held { session, epoch, .. } = subscriber.held;
        let mut any = || {
            let qos = if self.random.chance(15) { QoS::AtMostOnce } else { QoS::AtLeastOnce };
            SubscribeFilter { options: options(qos), ..wanted(NAMES[self.random.below(3) as usize]) }
        };
        let filters = vec![any(), any()];
        subscriber.promised.retain(|name| filters.iter().all(|one| one.filter != *name));
        if self.random.chance(50) {
            let filters = filters.into_iter().map(|one| one.filter).collect();
            return subscriber.to_partition.push_back(Command::Unsubscribe { session, epoch, filters });
        }
        let missing =
            filters.iter().filter(|one| one.options.qos != QoS::AtMostOnce && !routes.contains(&one.filter));
        subscriber.early_routes.extend(missing.map(|one| one.filter.clone()));
        let routed_after = (!subscriber.early_routes.is_empty()).then_some(*applied);
        subscriber.subscribing = Some(Subscribing { filters: filters.clone(), needs: None });
        subscriber.to_partition.push_back(Command::Subscribe { session, epoch, filters, routed_after });
    }

    fn apply_in_partition(&mut self, who: usize) {
        let subscriber = &mut self.subscribers[who];
        let Some(command) = subscriber.to_partition.pop_front() else { return };
        if let [Reply::Subscribed(results)] = &replies(&self.group.one(command))[..] {
            let Subscribing { filters, needs } = subscriber.subscribing.as_mut().unwrap();
            let mut reasons = results.iter().map(|result| result.reason);
            filters.retain(|_| !reasons.next().unwrap().is_failure());
            let last = results.iter().filter_map(|result| result.route).max();
            assert!(last.unwrap_or_default() <= self.group.machine.outbox_awaited(CONTROL).sent);
            self.fast +=
                usize::from(last.is_none() && filters.iter().any(|one| one.options.qos != QoS::AtMostOnce));
            *needs = Some(last.unwrap_or_default());
        }
    }

    fn apply_early_route(&mut self, who: usize) {
        let (mut routes, applied) = self.now();
        let Some(filter) = self.subscribers[who].early_routes.pop_front() else { return };
        routes.insert(filter.clone());
        self.control.push((routes, applied));
        self.subscribers[who].to_partition.push_back(Command::CheckRoute { filter });
    }

    fn apply_outbox(&mut self) {
        let (mut routes, applied) = self.now();
        let next = StreamSeq(applied.0 + 1);
        match self.group.outbox_from(CONTROL, next, 1).into_iter().next() {
            Some(Command::RouteAdd { filter, .. }) => routes.insert(filter),
            Some(Command::RouteRemove { filter, .. }) => routes.remove(&filter),
            _ => return,
        };
        self.control.push((routes, next));
    }

    /// What a replica knows of withdrawals must not depend on when it started.
    fn forget_and_restart(&mut self) {
        self.group.leader(LeaderCommand::OutboxApplied { to: CONTROL, seq: self.now().1 });
        let old = &self.group.machine;
        let records = old.records().map(|(key, value)| (key.into(), value.into()));
        let new = Partition::restore(old.config().clone(), old.applied(), records).unwrap();
        for seq in (0..=old.outbox_last(CONTROL).0).map(StreamSeq) {
            assert_eq!(
                old.state.outboxes.may_withdraw_after(seq),
                new.state.outboxes.may_withdraw_after(seq)
            );
        }
    }

    fn acknowledge_and_check(&mut self) {
        let (routes, applied) = self.now();
        for subscriber in &mut self.subscribers {
            let is_due = |one: &mut Subscribing| {
                subscriber.early_routes.is_empty() && one.needs.is_some_and(|needs| needs <= applied)
            };
            if let Some(Subscribing { filters, .. }) = subscriber.subscribing.take_if(is_due) {
                let last: BTreeMap<_, _> =
                    filters.into_iter().map(|one| (one.filter, one.options.qos)).collect();
                let routed = last.into_iter().filter(|(_, qos)| *qos != QoS::AtMostOnce);
                subscriber.promised.extend(routed.map(|(filter, _)| filter));
            }
            assert!(subscriber.promised.is_subset(&routes), "{:?} without a route", subscriber.promised);
        }
    }

    fn step(&mut self, may_begin: bool) {
        let who = self.random.below(2) as usize;
        match self.random.below(20) {
            0..3 if may_begin && self.subscribers[who].subscribing.is_none() => self.begin(who),
            0..9 => self.apply_in_partition(who),
            9..13 => self.apply_early_route(who),
            13..19 => self.apply_outbox(),
            _ => self.forget_and_restart(),
        }
        self.acknowledge_and_check();
    }
}

#[test]
fn acknowledged_subscription_always_has_its_route_and_no_other_route_stays() {
    let mut fast = 0;
    for seed in 1..=200 {
        let mut model = Model::new(seed);
        (0..400).for_each(|step| model.step(step < 250));
        let used: BTreeSet<_> = model.group.machine.routed_filters().into_iter().collect();
        assert_eq!(model.now().0, used, "seed {seed}");
        fast += model.fast;
    }
    assert!(fast > 200, "only {fast} SUBSCRIBEs relied on early routes");
}

#[test]
fn check_leaves_the_routes_of_share_groups_alone() {
    let mut group = with(|_| {});
    group.one(Command::CheckRoute { filter: filter("$share/g/a") });
    assert_eq!(group.outbox(CONTROL), []);
}
