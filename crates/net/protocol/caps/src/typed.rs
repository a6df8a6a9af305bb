//! Typed views of a capability set, such as hardware and models. Each field declares the tag key that stores
//! it.
//!
//! Byte sizes are in units of 10^9, rounded down.
//!
//! Invariants:
//! - A value reads back as it was written.
//! - Numbers are integers, and never pass through floats.
//! - A node omits values that it does not know, except for the explicit [`Amount::Unknown`].

use std::collections::BTreeMap;

use crate::schema::{Entry, Kind, Shape};
use crate::set::{Builder, CapabilitySet};
use crate::tag::{BadTag, Key};

/// A number that a node may be unable to find out. An unknown one is in no range: it is never taken for 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Amount {
    /// This many.
    Known(u64),
    /// There is some, and the node cannot tell how much.
    Unknown,
}

/// The value of [`Amount::Unknown`].
pub(crate) const UNKNOWN: &str = "unknown";

/// What can be told by tags of one key, or below it.
pub(crate) trait Field: Sized {
    /// What its values are.
    const KIND: Kind;

    /// Adds its tags.
    fn write(&self, key: &str, out: &mut Builder);

    /// Reads its tags.
    fn read(key: &str, set: &CapabilitySet) -> Self;
}

impl Field for bool {
    const KIND: Kind = Kind::Presence;

    fn write(&self, key: &str, out: &mut Builder) {
        if *self {
            out.put(key, None);
        }
    }

    fn read(key: &str, set: &CapabilitySet) -> Self {
        set.has_key(key)
    }
}

impl Field for Option<u64> {
    const KIND: Kind = Kind::Number;

    fn write(&self, key: &str, out: &mut Builder) {
        self.map(Amount::Known).write(key, out);
    }

    fn read(key: &str, set: &CapabilitySet) -> Self {
        set.value(key)?.parse().ok()
    }
}

impl Field for Option<Amount> {
    const KIND: Kind = Kind::Number;

    fn write(&self, key: &str, out: &mut Builder) {
        match self {
            Some(Amount::Known(number)) => out.put(key, Some(&number.to_string())),
            Some(Amount::Unknown) => out.put(key, Some(UNKNOWN)),
            None => {}
        }
    }

    fn read(key: &str, set: &CapabilitySet) -> Self {
        set.value(key).map(|text| text.parse().map_or(Amount::Unknown, Amount::Known))
    }
}

impl Field for String {
    const KIND: Kind = Kind::Text;

    fn write(&self, key: &str, out: &mut Builder) {
        if !self.is_empty() {
            out.put(key, Some(self));
        }
    }

    fn read(key: &str, set: &CapabilitySet) -> Self {
        set.value(key).unwrap_or_default().to_owned()
    }
}

/// Several values of one key.
impl Field for Vec<String> {
    const KIND: Kind = Kind::Texts;

    fn write(&self, key: &str, out: &mut Builder) {
        self.iter().for_each(|value| value.write(key, out));
    }

    fn read(key: &str, set: &CapabilitySet) -> Self {
        set.values(key).map(str::to_owned).collect()
    }
}

/// Versions by name; the name is the last part of the key.
impl Field for BTreeMap<String, String> {
    const KIND: Kind = Kind::Named;

    fn write(&self, key: &str, out: &mut Builder) {
        for (name, version) in self {
            if name.contains('.') || name.parse::<u64>().is_ok() {
                return out.fail(name, BadTag::Name);
            }
            let version = (!version.is_empty()).then_some(&**version);
            out.put(&format!("{key}.{name}"), version);
        }
    }

    fn read(key: &str, set: &CapabilitySet) -> Self {
        let rows = set.tags().filter_map(|tag| {
            let name = tag.key.strip_prefix(key)?.strip_prefix('.')?;
            Some((name.to_owned(), tag.value.unwrap_or_default().to_owned()))
        });
        rows.collect()
    }
}

/// Items of a list: their keys have their numbers, and the list's own key says that there are some.
impl<T: Item> Field for Vec<T> {
    const KIND: Kind = Kind::Presence;

    fn write(&self, key: &str, out: &mut Builder) {
        (!self.is_empty()).write(key, out);
        (0..)
            .zip(self)
            .for_each(|(number, item): (u32, _)| item.write(&format!("{key}.{number}"), out));
    }

    fn read(key: &str, set: &CapabilitySet) -> Self {
        let first = Key::new(format!("{key}.{}", T::FIRST));
        let numbers = set.tags.find(&first).filter_map(|tag| {
            tag.key.strip_prefix(key)?.strip_prefix('.')?.split('.').next()?.parse::<u32>().ok()
        });
        let mut numbers: Vec<_> = numbers.collect();
        numbers.sort_unstable();
        numbers.dedup();
        numbers.iter().map(|number| T::read(&format!("{key}.{number}"), set)).collect()
    }
}

/// One of a list.
pub(crate) trait Item: Field {
    /// The field that each item has.
    const FIRST: &str;
}

/// Declares a part: its key, and each field with the rest of its key and its number in the compact encoding.
macro_rules! part {
    ($(#[$doc:meta])* $name:ident: $part:literal, $prefix:literal, $shape:ident, first $first:literal {
        $($(#[$field_doc:meta])* $field:ident: $type:ty = $number:literal $key:literal,)*
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl $name {
            /// Its keys.
            pub(crate) const KEYS: &[Entry] = &[$(Entry {
                number: $number,
                part: $part,
                prefix: $prefix,
                field: $key,
                shape: Shape::$shape,
                kind: <$type as Field>::KIND,
            },)*];
        }

        impl Field for $name {
            const KIND: Kind = Kind::Presence;

            fn write(&self, key: &str, out: &mut Builder) {
                $(self.$field.write(&format!("{key}.{}", $key), out);)*
            }

            fn read(key: &str, set: &CapabilitySet) -> Self {
                Self { $($field: Field::read(&format!("{key}.{}", $key), set),)* }
            }
        }

        impl Item for $name {
            const FIRST: &str = $first;
        }
    };
}

part! {
    /// The machine.
    Hardware: "hardware", "hardware", One, first "cpu_cores" {
        /// Cores that the node may use, after all limits.
        cpu_cores: Option<u64> = 1 "cpu_cores",
        /// Threads that run at the same time on them.
        cpu_threads: Option<u64> = 2 "cpu_threads",
        /// What the processor can do beside its architecture, such as `avx2`.
        cpu_features: Vec<String> = 3 "cpu_feature",
        /// Memory that the node may use, after all limits; GB.
        memory_gb: Option<u64> = 4 "memory_gb",
        /// Size of the disk with its data; GB.
        storage_gb: Option<u64> = 5 "storage_gb",
        /// The quickest link; Gbit/s.
        network_gbps: Option<u64> = 6 "network_gbps",
        /// Graphics processors.
        gpus: Vec<Gpu> = 7 "gpu",
        /// Other processors for models.
        accelerators: Vec<Accelerator> = 8 "accelerator",
    }
}

part! {
    /// Graphics processors that are alike.
    ///
    /// Memory of their own and memory that they take from the system are told apart and never added: one
    /// without its own has `shared_gb` alone.
    Gpu: "hardware", "hardware.gpu", Item, first "vendor" {
        /// `nvidia`, `amd`, `intel`, `apple`, ..
        vendor: String = 10 "vendor",
        /// As the vendor calls it.
        model: String = 11 "model",
        /// How many; 1 if it does not say.
        count: Option<u64> = 12 "count",
        /// Dedicated memory of each GPU; GB.
        vram_gb: Option<Amount> = 13 "vram_gb",
        /// System memory that each GPU can use; GB.
        shared_gb: Option<Amount> = 14 "shared_gb",
        /// Tenths of 10^12 operations of 16 bits per second, each.
        fp16_tflops_x10: Option<u64> = 15 "fp16_tflops_x10",
        /// Most free memory on one GPU; GB.
        free_gb: Option<u64> = 16 "free_gb",
    }
}

part! {
    /// A processor for models that draws nothing.
    Accelerator: "hardware", "hardware.accelerator", Item, first "kind" {
        /// `tpu`, `npu`, `fpga`, ..
        kind: String = 20 "kind",
        /// As the vendor calls it.
        model: String = 21 "model",
        /// Memory that it has for itself; GB.
        memory_gb: Option<Amount> = 22 "memory_gb",
        /// Tenths of 10^12 operations per second.
        tops_x10: Option<u64> = 23 "tops_x10",
    }
}

part! {
    /// How much the node takes on.
    Limits: "hardware.limits", "hardware.limits", One, first "max_concurrent_requests" {
        /// Requests at the same time.
        max_concurrent_requests: Option<u64> = 30 "max_concurrent_requests",
        /// Tokens of one request.
        max_tokens_per_request: Option<u64> = 31 "max_tokens_per_request",
        /// Requests of one batch.
        max_batch_size: Option<u64> = 32 "max_batch_size",
        /// Requests per minute.
        rate_limit_rpm: Option<u64> = 33 "rate_limit_rpm",
    }
}

part! {
    /// What is installed.
    Software: "software", "software", One, first "os" {
        /// `linux`, `macos`, `windows`, ..
        os: String = 40 "os",
        /// Its version.
        os_version: String = 41 "os_version",
        /// `x86_64`, `aarch64`, ..
        arch: String = 42 "arch",
        /// Versions of runtimes, such as `python`.
        runtimes: BTreeMap<String, String> = 43 "runtime",
        /// Versions of frameworks, such as `pytorch`.
        frameworks: BTreeMap<String, String> = 44 "framework",
        /// Versions of drivers, such as `nvidia`.
        drivers: BTreeMap<String, String> = 45 "driver",
        /// What the machine is called.
        hostname: String = 0 "hostname",
    }
}

part! {
    /// A model that can be asked.
    Model: "software.model", "software.model", Item, first "id" {
        /// Its name, such as `llama3.1:8b`.
        id: String = 50 "id",
        /// Its version.
        version: String = 51 "version",
        /// Tokens that it sees at once.
        context_length: Option<u64> = 52 "context_length",
        /// What it takes and gives: `text`, `image`, `audio`, ..
        modalities: Vec<String> = 53 "modality",
        /// How its weights are stored, such as `q4_k_m`.
        quantization: String = 54 "quantization",
        /// Tokens that it writes per second.
        tokens_per_sec: Option<u64> = 55 "tokens_per_sec",
        /// Whether it is in memory.
        is_loaded: bool = 56 "loaded",
    }
}

part! {
    /// A tool, as others see it before they ask for its schemas.
    Tool: "software.tool", "software.tool", Item, first "id" {
        /// Its name, such as `web.search`.
        id: String = 60 "id",
        /// Its version.
        version: String = 61 "version",
        /// Whether it answers in parts.
        is_streaming: bool = 62 "streaming",
        /// Hash of its schemas, in lower-case hexadecimal.
        schema_hash: String = 63 "schema_hash",
    }
}

impl Gpu {
    /// Memory for a model on one of them, GB: its own, and up to `max_shared_gb` of the system's. `None` if
    /// neither is known.
    pub fn usable_gb(&self, max_shared_gb: u64) -> Option<u64> {
        let known = |amount| match amount {
            Some(Amount::Known(gb)) => Some(gb),
            Some(Amount::Unknown) | None => None,
        };
        let shared = known(self.shared_gb).map(|gb| gb.min(max_shared_gb));
        match (known(self.vram_gb), shared) {
            (None, None) => None,
            (own, shared) => Some(own.unwrap_or(0) + shared.unwrap_or(0)),
        }
    }
}
