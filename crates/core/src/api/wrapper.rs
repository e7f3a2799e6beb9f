//! Forwards the methods of `Container` from a wrapper to the container inside it.

pub use serde_json::Value;

pub use crate::api::table_reader::AwakeRooms;
pub use crate::api::table_rows::Replacements;

/// Expands to the associated types and methods of `Container` for a wrapper around a container of type `$C`.
///
/// `$inner` borrows that container from the wrapper, and `$wrap` creates a wrapper like a given one around
/// another container. The wrapper implements the methods
/// that produce committed states itself: `initial`, `restore`, `reduce_batch` and `copies_at_once`. It also needs
/// [`forward_runtime`].
#[doc(hidden)]
#[macro_export]
macro_rules! forward_container {
    ($C:ty, $inner:path, $wrap:path) => {
        type State = <$C as $crate::Container>::State;
        type Method = <$C as $crate::Container>::Method;
        type Action = <$C as $crate::Container>::Action;
        type Rejection = <$C as $crate::Container>::Rejection;

        fn decide(
            &self,
            state: &Self::State,
            method: Self::Method,
            context: &$crate::Context<'_>,
        ) -> Result<Option<Self::Action>, Self::Rejection> {
            $inner(self).decide(state, method, context)
        }

        fn reduce(&self, state: &mut Self::State, action: &Self::Action, context: &$crate::Context<'_>) {
            $inner(self).reduce(state, action, context);
        }

        fn version(&self) -> u32 {
            $inner(self).version()
        }

        fn migrate(&self, from_version: u32, state: &mut Self::State) {
            $inner(self).migrate(from_version, state);
        }

        fn code(&self) -> $crate::Digest {
            $inner(self).code()
        }

        fn earlier_codes(&self) -> Vec<$crate::Digest> {
            $inner(self).earlier_codes()
        }

        fn edition(&self) -> Option<::std::sync::Arc<[u8]>> {
            $inner(self).edition()
        }

        fn of_edition(&self, edition: &[u8]) -> Result<Self, String> {
            $inner(self).of_edition(edition).map(|inner| $wrap(self, inner))
        }

        fn other_version(&self) -> Option<Self> {
            $inner(self).other_version().map(|inner| $wrap(self, inner))
        }

        fn take_over(&self, before: &Self, state: &mut Self::State, is_trial: bool) -> Result<(), $crate::Failure> {
            $inner(self).take_over($inner(before), state, is_trial)
        }

        fn probe_migration(
            &self,
            state: &Self::State,
            kind: Option<&str>,
            version: u32,
        ) -> Option<Result<Self::State, $crate::Failure>> {
            $inner(self).probe_migration(state, kind, version)
        }

        fn can_reduce(&self, action: &Self::Action) -> bool {
            $inner(self).can_reduce(action)
        }

        fn rejection_with(&self, message: &str) -> Option<Self::Rejection> {
            $inner(self).rejection_with(message)
        }

        fn migrates(&self) -> bool {
            $crate::hints::migrates($inner(self))
        }

        fn extends(&self, earlier: &Self::State, state: &Self::State) -> bool {
            $crate::hints::extends($inner(self), earlier, state)
        }

        fn may_take_long(&self) -> bool {
            $crate::hints::may_take_long($inner(self))
        }

        fn tells_when_long(&self) -> bool {
            $crate::hints::tells_when_long($inner(self))
        }

        fn wake(&self, state: &Self::State) -> Option<$crate::Wake<Self::Method>> {
            $inner(self).wake(state)
        }

        fn users(&self) -> $crate::Users<Self::State, Self::Method> {
            $inner(self).users()
        }

        fn effects(&self, state: &Self::State, effects: &mut $crate::Effects<Self::Method>) {
            $inner(self).effects(state, effects);
        }

        fn presence(&self, state: &Self::State) -> Option<$crate::Presence<Self::Method>> {
            $inner(self).presence(state)
        }

        fn ended(&self, state: &Self::State) -> bool {
            $inner(self).ended(state)
        }

        fn rooms(&self) -> Option<&dyn $crate::RoomAccess<Self::State, Self::Method, Self::Action>> {
            $inner(self).rooms()
        }

        fn tables(&self) -> Vec<$crate::Table> {
            $inner(self).tables()
        }

        fn runtime(&self) -> $crate::runtime::RuntimeRef<'_, Self> {
            $crate::runtime::RuntimeRef::Own(self)
        }

        fn methods(&self) -> Vec<String> {
            $inner(self).methods()
        }

        fn parameters(&self) -> ::std::collections::BTreeMap<String, Vec<Option<String>>> {
            $inner(self).parameters()
        }

        fn argument_schemas(&self) -> ::std::collections::BTreeMap<String, $crate::wrapper::Value> {
            $inner(self).argument_schemas()
        }

        fn method(
            &self,
            name: &str,
            arguments: Vec<$crate::wrapper::Value>,
        ) -> Result<Self::Method, $crate::CallError> {
            $inner(self).method(name, arguments)
        }

        fn sample(&self, random: &mut $crate::Random) -> Result<Option<Self::Method>, String> {
            $inner(self).sample(random)
        }

        fn sample_in(
            &self,
            scene: $crate::container::SampleScene<'_, Self::State>,
            random: &mut $crate::Random,
        ) -> Result<Option<Self::Method>, String> {
            $inner(self).sample_in(scene, random)
        }

        fn invariant(&self, state: &Self::State) -> Result<(), String> {
            $inner(self).invariant(state)
        }

        fn save(
            &self,
            state: &Self::State,
            output: &mut dyn ::std::io::Write,
        ) -> Result<$crate::Digest, $crate::PayloadError> {
            $inner(self).save(state, output)
        }

        fn decide_batch(
            &self,
            state: &mut Self::State,
            batch: &$crate::BatchContext,
            calls: Vec<$crate::Call<Self::Method>>,
        ) -> $crate::Decided<Self> {
            let $crate::Decided { decisions, damaged } = $inner(self).decide_batch(state, batch, calls);
            $crate::Decided { decisions, damaged }
        }

        fn try_reduce(
            &self,
            state: &mut Self::State,
            batch: &$crate::BatchContext,
            action: &$crate::Reduction<'_, Self::Action>,
        ) -> Result<(), $crate::Failure> {
            $inner(self).try_reduce(state, batch, action)
        }
    };
}

/// Implements `Runtime` for the wrapper `$W` around a container of type `C`. The arguments are as for
/// [`forward_container`].
#[doc(hidden)]
#[macro_export]
macro_rules! forward_runtime {
    ($C:ident, $W:ty, $inner:path, $wrap:path) => {
        impl<$C: $crate::Container> $crate::Agendas<$C::State, $C::Method> for $W {
            fn agendas(
                &self,
                state: &$C::State,
                rooms: &[Option<$crate::RoomName>],
                is_whole: bool,
                since: &[Option<$crate::Bookmark>],
            ) -> Vec<$crate::Agenda<$C::Method>> {
                $inner(self).runtime().agendas(state, rooms, is_whole, since)
            }

            fn is_effect_open(&self, state: &$C::State, method: &$C::Method, id: &::std::sync::Arc<str>) -> bool {
                $inner(self).runtime().is_effect_open(state, method, id)
            }
        }

        impl<$C: $crate::Container> $crate::runtime::Runtime<$W> for $W {
            fn decide_calls(
                &self,
                state: &mut $C::State,
                batch: &$crate::BatchContext,
                calls: Vec<$crate::runtime::Submission<$C::Method>>,
            ) -> $crate::Decided<Self> {
                let $crate::Decided { decisions, damaged } = $inner(self).runtime().decide_calls(state, batch, calls);
                $crate::Decided { decisions, damaged }
            }

            fn judge(
                &self,
                state: &$C::State,
                method: $C::Method,
                context: &$crate::Context<'_>,
            ) -> $crate::runtime::Judgement<Self> {
                $inner(self).runtime().judge(state, method, context)
            }

            fn fingerprint(&self, method: &$C::Method) -> Result<$crate::Digest, $crate::PayloadError> {
                $inner(self).runtime().fingerprint(method)
            }

            fn shape(&self) -> $crate::Shape {
                $inner(self).runtime().shape()
            }

            fn for_history(&self, version: u32, code: $crate::Digest) -> Option<Self> {
                $inner(self).runtime().for_history(version, code).map(|inner| $wrap(self, inner))
            }

            fn ignored_version(&self) -> Option<u32> {
                $inner(self).runtime().ignored_version()
            }

            fn has_mutations(&self) -> bool {
                $inner(self).runtime().has_mutations()
            }

            fn rows(
                &self,
                earlier: Option<&$C::State>,
                state: &$C::State,
                rooms: &[Option<$crate::RoomName>],
                tables: &[&$crate::Table],
            ) -> $crate::wrapper::Replacements {
                $inner(self).runtime().rows(earlier, state, rooms, tables)
            }

            fn awake_rooms(&self, state: &$C::State) -> Option<::std::sync::Arc<dyn $crate::wrapper::AwakeRooms>> {
                $inner(self).runtime().awake_rooms(state)
            }
        }
    };
}
