//! Inspects users' types through serde, to derive schemas, generate random values and build methods from names.

/// Implements `Deserializer` methods by calling others, as `serde::forward_to_deserialize_any!` does for one target.
macro_rules! forward {
    ($($method:ident($($name:ident: $type:ty),*) => $target:ident($($argument:ident)?)),* $(,)?) => {
        $(fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, Self::Error> {
            self.$target($($argument,)? visitor)
        })*
    };
}

pub mod call;
pub(crate) mod sample;
pub mod shape;
pub(crate) mod shape_probe;
pub(crate) mod variant;
