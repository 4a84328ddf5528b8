//! The topics and filters that each load shape uses.
//!
//! Owns: the default number of publishers and subscribers. Does not: connect.

use super::flags::Shape;

/// Topics and filters of a measurement.
pub struct Plan {
    /// Topic of each publisher.
    pub topics: Vec<String>,
    /// Filter of each subscriber.
    pub filters: Vec<String>,
    /// Deliveries that one publish leads to.
    pub copies: u64,
}

impl Plan {
    /// The plan for a shape. `run` keeps the topics of different runs apart.
    pub fn new(shape: Shape, run: u64, publishers: Option<u32>, subscribers: Option<u32>) -> Plan {
        let topic = |at: u32| format!("quorate/bench/{run:x}/{at}");
        let (publishers, subscribers) = match shape {
            Shape::OneToOne | Shape::Light => {
                let pairs = publishers.or(subscribers).unwrap_or(1);
                let topics: Vec<String> = (0..pairs).map(topic).collect();
                return Plan { filters: topics.clone(), topics, copies: 1 };
            }
            Shape::Shared => {
                let filter = format!("$share/bench/quorate/bench/{run:x}/+");
                let filters = (0..subscribers.unwrap_or(4)).map(|_| filter.clone()).collect();
                return Plan {
                    topics: (0..publishers.unwrap_or(4)).map(topic).collect(),
                    filters,
                    copies: 1,
                };
            }
            Shape::FanIn => (publishers.unwrap_or(10), subscribers.unwrap_or(1)),
            Shape::FanOut => (publishers.unwrap_or(1), subscribers.unwrap_or(100)),
            Shape::QueueDrain => (publishers.unwrap_or(1), subscribers.unwrap_or(1)),
            Shape::Idle
            | Shape::Storm
            | Shape::Subscribe
            | Shape::Retained
            | Shape::Connect
            | Shape::Resume
            | Shape::RequestResponse => (0, 0),
        };
        Plan {
            topics: (0..publishers).map(topic).collect(),
            filters: (0..subscribers).map(|_| format!("quorate/bench/{run:x}/+")).collect(),
            copies: subscribers.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shapes_have_the_documented_sizes() {
        for (shape, publishers, subscribers, expected) in [
            (Shape::OneToOne, None, None, (1, 1, 1)),
            (Shape::OneToOne, Some(5), None, (5, 5, 1)),
            (Shape::Light, None, None, (1, 1, 1)),
            (Shape::Shared, None, Some(3), (4, 3, 1)),
            (Shape::FanIn, None, None, (10, 1, 1)),
            (Shape::FanIn, Some(3), Some(2), (3, 2, 2)),
            (Shape::FanOut, None, None, (1, 100, 100)),
            (Shape::QueueDrain, None, Some(4), (1, 4, 4)),
        ] {
            let plan = Plan::new(shape, 1, publishers, subscribers);
            assert_eq!((plan.topics.len(), plan.filters.len(), plan.copies), expected, "{shape:?}");
        }
    }
}
