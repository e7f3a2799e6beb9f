//! An in-memory file system with realistic faults: lost or torn unsynced writes, failure of the Nth operation, a full
//! disk and flipped bits. A seed determines all random choices.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::Random;

use super::files::{Exclusive, FileHandle, Files, Open};

/// The unit in which a disk writes. A write can tear at sector boundaries.
const SECTOR_BYTES: usize = 512;

/// How much unsynced data survives a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// All of it. The process was killed, but the machine keeps running.
    Everything,
    /// None of it. Power failed before any of it reached the disk.
    Nothing,
    /// Some of it, in any order and even partial sectors. Power failed while it was being written.
    Some,
}

/// A simulated file system. Clones share the same files.
///
/// ```
/// use std::path::Path;
/// use conflux::disk::{Files, Keep, Open, SimulatedFiles};
///
/// # fn main() -> std::io::Result<()> {
/// let files = SimulatedFiles::new(7);
/// files.create_directory(Path::new("/a"))?;
/// files.sync_directory(Path::new("/"))?;
/// let file = files.open(Path::new("/a/file"), Open::Create)?;
/// file.write_at(0, b"synced")?;
/// file.sync()?;
/// files.sync_directory(Path::new("/a"))?;
/// file.write_at(6, b", and not")?;
/// files.crash(Keep::Nothing);
/// assert!(file.length().is_err(), "what was open before a crash is of no use after it");
/// assert_eq!(files.open(Path::new("/a/file"), Open::Read)?.length()?, 6);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct SimulatedFiles {
    world: Arc<Mutex<World>>,
    /// For a handle from `for_process`, the number of crashes before it was created; the next crash invalidates it.
    /// `None` for a handle that survives crashes.
    epoch: Option<u64>,
}

struct World {
    random: Random,
    /// The number of crashes so far. Handles and locks from before the latest crash are invalid.
    epoch: u64,
    inodes: BTreeMap<u64, Inode>,
    next_inode: u64,
    directories: BTreeMap<PathBuf, u64>,
    /// Directories created since their parent was last synced.
    fresh_directories: BTreeSet<PathBuf>,
    names: BTreeMap<PathBuf, u64>,
    durable_names: BTreeMap<PathBuf, u64>,
    /// The file creations, renames and removals since their directory was last synced, in order.
    renamed: Vec<Renamed>,
    locks: BTreeSet<PathBuf>,
    /// The number of open handles per inode in the current process.
    handles: BTreeMap<u64, usize>,
    machine: Option<String>,
    operations: u64,
    failures: u64,
    losses: Losses,
    failing: Option<(u64, InjectedFault)>,
    /// The disk's capacity in bytes, or `None` if it is unlimited.
    limit: Option<u64>,
    at_crash: Option<Box<dyn FnOnce() + Send>>,
}

/// The way in which a chosen operation fails.
#[derive(Clone, Copy)]
enum InjectedFault {
    Error(io::ErrorKind),
    Crash(Keep),
}

/// Counts of writes lost in crashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Number of unsynced writes that were lost, entirely or in part.
    pub writes: u64,
    /// Number of those writes that partly reached the disk.
    pub torn: u64,
}

#[derive(Clone, Default)]
struct Inode {
    durable: Vec<u8>,
    present: Vec<u8>,
    /// The offset and data of each write since the last sync, in order. Writes may overlap.
    written: Vec<(usize, Vec<u8>)>,
}

/// An atomic change to a directory's entries.
#[derive(Clone)]
struct Renamed {
    directory: PathBuf,
    gone: Option<PathBuf>,
    come: Option<(PathBuf, u64)>,
}

impl SimulatedFiles {
    /// Creates an empty file system.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        SimulatedFiles::of(World::new(Random::new(seed)))
    }

    fn of(world: World) -> Self {
        SimulatedFiles { world: Arc::new(Mutex::new(world)), epoch: None }
    }

    fn lock_world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the file system's state. Fails if a simulated crash has invalidated this handle.
    fn act(&self) -> io::Result<MutexGuard<'_, World>> {
        let world = self.lock_world();
        if self.epoch.is_some_and(|epoch| epoch != world.epoch) { Err(gone()) } else { Ok(world) }
    }

    /// Simulates a crash of every process that has files open. With [`Keep::Nothing`] and [`Keep::Some`], power fails
    /// too, and the surviving data is durable. Clears all injected faults.
    pub fn crash(&self, keep: Keep) {
        self.lock_world().crash(keep);
    }

    /// Makes the `nth` mutating operation from now fail (1 is the next one). A failed write may be partly applied. The
    /// data of a failed sync never becomes durable. Other failed operations have no effect.
    pub fn fail(&self, nth: u64, kind: io::ErrorKind) {
        let mut world = self.lock_world();
        world.failing = Some((world.operations + nth, InjectedFault::Error(kind)));
    }

    /// Schedules a crash in the middle of the `nth` mutating operation from now.
    pub fn crash_at(&self, nth: u64, keep: Keep) {
        let mut world = self.lock_world();
        world.failing = Some((world.operations + nth, InjectedFault::Crash(keep)));
    }

    /// Registers `act` to run at the next crash, inside the operation that crashes, so that it can stop the code that
    /// uses the files at exactly that point. `act` must not access the files.
    pub fn at_crash(&self, act: impl FnOnce() + Send + 'static) {
        self.lock_world().at_crash = Some(Box::new(act));
    }

    /// Clears any scheduled fault and the space limit.
    pub fn heal(&self) {
        let mut world = self.lock_world();
        world.failing = None;
        world.limit = None;
    }

    /// Returns the number of mutating operations so far.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.lock_world().operations
    }

    /// Returns the number of operations that failed because of an injected fault or a lack of space.
    #[must_use]
    pub fn failures(&self) -> u64 {
        self.lock_world().failures
    }

    /// Returns the losses from crashes since the last call.
    #[must_use]
    pub fn take_losses(&self) -> Losses {
        std::mem::take(&mut self.lock_world().losses)
    }

    /// Sets the remaining free space, which limits how much files can grow. Removing a file frees its bytes.
    pub fn set_room(&self, bytes: u64) {
        let mut world = self.lock_world();
        world.limit = Some(world.used() + bytes);
    }

    /// Sets the machine id.
    pub fn set_machine(&self, id: Option<&str>) {
        self.lock_world().machine = id.map(str::to_owned);
    }

    /// Returns the current content of a file, or `None` if it does not exist.
    #[must_use]
    pub fn content(&self, file: &Path) -> Option<Vec<u8>> {
        let world = self.lock_world();
        Some(world.inodes[world.names.get(file)?].present.clone())
    }

    /// Durably replaces a file's content. Use it to inject corruption or to install files from earlier versions.
    pub fn set_content(&self, file: &Path, content: Vec<u8>) {
        let mut world = self.lock_world();
        let inode = world.names.get(file).copied().unwrap_or_else(|| world.create(file));
        world.durable_names.insert(file.to_owned(), inode);
        let durable = content.clone();
        world.inodes.insert(inode, Inode { durable, present: content, ..Inode::default() });
    }

    /// Returns a copy of the whole file system. Like a disk image, it is indistinguishable from the original.
    #[must_use]
    pub fn image(&self) -> SimulatedFiles {
        let world = self.lock_world();
        SimulatedFiles::of(World {
            inodes: world.inodes.clone(),
            next_inode: world.next_inode,
            directories: world.directories.clone(),
            fresh_directories: world.fresh_directories.clone(),
            names: world.names.clone(),
            durable_names: world.durable_names.clone(),
            renamed: world.renamed.clone(),
            machine: world.machine.clone(),
            limit: world.limit,
            ..World::new(world.random.clone())
        })
    }

    /// Copies the files of a directory into another one.
    pub fn copy(&self, from: &Path, to: &Path) {
        let names: Vec<PathBuf> = {
            let mut world = self.lock_world();
            world.make_directory(to);
            world.names.keys().filter(|name| name.parent() == Some(from)).cloned().collect()
        };
        for name in names {
            let content = self.content(&name).expect("it was listed");
            self.set_content(&to.join(name.file_name().expect("a file has a name")), content);
        }
    }
}

impl World {
    fn new(random: Random) -> World {
        World {
            random,
            epoch: 0,
            inodes: BTreeMap::new(),
            next_inode: 1,
            directories: BTreeMap::new(),
            fresh_directories: BTreeSet::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            renamed: Vec::new(),
            locks: BTreeSet::new(),
            handles: BTreeMap::new(),
            machine: Some("simulated".into()),
            operations: 0,
            failures: 0,
            losses: Losses::default(),
            failing: None,
            limit: None,
            at_crash: None,
        }
    }

    /// Counts a mutating operation, and returns an error if a fault is scheduled for it.
    fn operate(&mut self) -> io::Result<()> {
        self.operations += 1;
        match self.failing {
            Some((nth, fault)) if nth == self.operations => {
                self.failing = None;
                match fault {
                    InjectedFault::Error(kind) => {
                        self.failures += 1;
                        Err(io::Error::new(kind, "injected fault"))
                    }
                    InjectedFault::Crash(keep) => {
                        self.crash(keep);
                        Err(gone())
                    }
                }
            }
            _ => Ok(()),
        }
    }

    fn create(&mut self, file: &Path) -> u64 {
        let inode = self.next_inode;
        self.next_inode += 1;
        self.inodes.insert(inode, Inode::default());
        self.names.insert(file.to_owned(), inode);
        inode
    }

    /// Creates a directory. Returns `false` if it already existed.
    fn make_directory(&mut self, directory: &Path) -> bool {
        let created = !self.directories.contains_key(directory);
        if created {
            self.directories.insert(directory.to_owned(), self.next_inode);
            self.next_inode += 1;
        }
        created
    }

    fn rename(&mut self, gone: Option<&Path>, come: Option<(&Path, u64)>) -> io::Result<()> {
        let path = gone.or(come.map(|(path, _)| path)).expect("something changes");
        let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
        if let Some(gone) = gone {
            self.names.remove(gone);
        }
        let come = come.map(|(path, inode)| (path.to_owned(), inode));
        if let Some((path, inode)) = &come {
            self.names.insert(path.clone(), *inode);
        }
        self.renamed.push(Renamed { directory, gone: gone.map(Path::to_owned), come });
        Ok(())
    }

    /// Returns the total size of the files that have a name or are open.
    fn used(&self) -> u64 {
        let used: BTreeSet<u64> = self.names.values().chain(self.handles.keys()).copied().collect();
        used.iter().map(|inode| self.inodes[inode].present.len() as u64).sum()
    }

    /// Returns the free space, if there is a limit.
    fn free_space(&self) -> Option<u64> {
        self.limit.map(|limit| limit.saturating_sub(self.used()))
    }

    fn make_durable(&mut self, renamed: Renamed) {
        if let Some(gone) = renamed.gone {
            self.durable_names.remove(&gone);
        }
        if let Some((path, inode)) = renamed.come {
            self.durable_names.insert(path, inode);
        }
    }

    fn crash(&mut self, keep: Keep) {
        self.epoch += 1;
        self.locks.clear();
        self.handles.clear();
        self.failing = None;
        self.limit = None;
        if let Some(act) = self.at_crash.take() {
            act();
        }
        if keep == Keep::Everything {
            // The page cache survives, whether or not its content has reached the disk.
            return self.sweep();
        }
        let renamed = std::mem::take(&mut self.renamed);
        // A file system persists name changes in order, so a prefix of them survives.
        let kept = match keep {
            Keep::Some => self.random.below(renamed.len() as u64 + 1) as usize,
            _ => 0,
        };
        for renamed in renamed.into_iter().take(kept) {
            self.make_durable(renamed);
        }
        for directory in std::mem::take(&mut self.fresh_directories) {
            if keep == Keep::Nothing || self.random.below(2) == 0 {
                // The directory is lost with all its content, synced or not.
                self.directories.retain(|path, _| !path.starts_with(&directory));
                self.durable_names.retain(|path, _| !path.starts_with(&directory));
            }
        }
        self.names.clone_from(&self.durable_names);
        for inode in self.inodes.values_mut() {
            inode.crash(keep, &mut self.random, &mut self.losses);
        }
        self.sweep();
    }

    /// Drops files that are not open, have no name, and cannot regain one in a crash.
    fn sweep(&mut self) {
        let World { inodes, names, durable_names, renamed, handles, .. } = self;
        let to_come = renamed.iter().filter_map(|one| one.come.as_ref().map(|(_, inode)| inode));
        let kept: BTreeSet<u64> =
            names.values().chain(durable_names.values()).chain(handles.keys()).chain(to_come).copied().collect();
        inodes.retain(|inode, _| kept.contains(inode));
    }

    fn inode(&mut self, inode: u64, epoch: u64) -> io::Result<&mut Inode> {
        if epoch != self.epoch {
            return Err(gone());
        }
        Ok(self.inodes.get_mut(&inode).expect("what is open is not forgotten"))
    }
}

impl Inode {
    fn write(&mut self, offset: usize, bytes: &[u8]) {
        put(&mut self.present, offset, bytes);
        self.written.push((offset, bytes.to_vec()));
    }

    fn crash(&mut self, keep: Keep, random: &mut Random, losses: &mut Losses) {
        let written = std::mem::take(&mut self.written);
        if keep == Keep::Some {
            for (start, content) in written {
                let likely = random.below(5);
                let mut at = 0;
                let mut came = 0;
                while at < content.len() {
                    // Sector boundaries are at fixed file offsets.
                    let sector_end = ((start + at) / SECTOR_BYTES + 1) * SECTOR_BYTES - start;
                    let end = sector_end.min(content.len());
                    if random.below(4) < likely {
                        let torn = random.below(8) == 0;
                        let to = if torn { at + random.below((end - at) as u64) as usize } else { end };
                        put(&mut self.durable, start + at, &content[at..to]);
                        came += to - at;
                    }
                    at = end;
                }
                losses.writes += u64::from(came < content.len());
                losses.torn += u64::from(came > 0 && came < content.len());
            }
        } else {
            losses.writes += written.len() as u64;
        }
        self.present.clone_from(&self.durable);
    }
}

fn gone() -> io::Error {
    io::Error::other("the process that had it open is gone")
}

fn put(into: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if into.len() < end {
        into.resize(end, 0);
    }
    into[offset..end].copy_from_slice(bytes);
}

impl SimulatedFiles {
    fn handle(&self, world: &mut World, file: &Path, writes: bool) -> io::Result<Arc<dyn FileHandle>> {
        let inode = *world.names.get(file).ok_or(io::ErrorKind::NotFound)?;
        *world.handles.entry(inode).or_default() += 1;
        Ok(Arc::new(SimulatedHandle { world: self.world.clone(), inode, epoch: world.epoch, writes }))
    }
}

impl Files for SimulatedFiles {
    fn for_process(&self) -> Arc<dyn Files> {
        let epoch = Some(self.lock_world().epoch);
        Arc::new(SimulatedFiles { world: self.world.clone(), epoch })
    }

    fn create_directory(&self, directory: &Path) -> io::Result<()> {
        let mut world = self.act()?;
        if !world.directories.contains_key(directory) {
            world.operate()?;
            for above in directory.ancestors() {
                let created = world.make_directory(above);
                if created && above.parent().is_some() {
                    world.fresh_directories.insert(above.to_owned());
                }
            }
        }
        Ok(())
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let world = self.act()?;
        if !world.directories.contains_key(directory) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let inside = world.names.keys().filter(|name| name.parent() == Some(directory));
        Ok(inside.filter_map(|name| Some(name.file_name()?.to_str()?.to_owned())).collect())
    }

    fn open(&self, file: &Path, how: Open) -> io::Result<Arc<dyn FileHandle>> {
        let mut world = self.act()?;
        if how == Open::Create {
            world.operate()?;
            if !file.parent().is_some_and(|directory| world.directories.contains_key(directory)) {
                return Err(io::ErrorKind::NotFound.into());
            }
            // An existing file gets a new inode too. A truncation that is lost in a crash is not modelled.
            let inode = world.create(file);
            world.rename(None, Some((file, inode)))?;
        }
        self.handle(&mut world, file, how == Open::Create)
    }

    fn reopen(&self, file: &Path) -> io::Result<Arc<dyn FileHandle>> {
        self.handle(&mut *self.act()?, file, true)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut world = self.act()?;
        world.operate()?;
        let inode = *world.names.get(from).ok_or(io::ErrorKind::NotFound)?;
        world.rename(Some(from), Some((to, inode)))
    }

    fn remove(&self, file: &Path) -> io::Result<()> {
        let mut world = self.act()?;
        world.operate()?;
        if !world.names.contains_key(file) {
            return Err(io::ErrorKind::NotFound.into());
        }
        world.rename(Some(file), None)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        let mut world = self.act()?;
        world.operate()?;
        let (synced, rest) = std::mem::take(&mut world.renamed).into_iter().partition(|one| one.directory == directory);
        world.renamed = rest;
        world.fresh_directories.retain(|fresh| fresh.parent() != Some(directory));
        let synced: Vec<Renamed> = synced;
        for renamed in synced {
            world.make_durable(renamed);
        }
        world.sweep();
        Ok(())
    }

    fn lock(&self, file: &Path) -> io::Result<Option<Exclusive>> {
        let mut world = self.act()?;
        if !world.names.contains_key(file) {
            world.operate()?;
            let inode = world.create(file);
            world.rename(None, Some((file, inode)))?;
        }
        let epoch = world.epoch;
        if !world.locks.insert(file.to_owned()) {
            return Ok(None);
        }
        Ok(Some(Box::new(Locked { world: self.world.clone(), file: file.to_owned(), epoch })))
    }

    fn inode(&self, directory: &Path) -> io::Result<Option<u64>> {
        self.act()?.directories.get(directory).copied().map(Some).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Returns the inode number in place of a creation time. Like one, it distinguishes a file from its copy.
    fn born(&self, path: &Path) -> io::Result<Option<u64>> {
        let world = self.act()?;
        let inode = world.names.get(path).or_else(|| world.directories.get(path));
        inode.copied().map(Some).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn room(&self, _: &Path) -> io::Result<Option<u64>> {
        Ok(self.act()?.free_space())
    }

    fn machine(&self) -> Option<String> {
        self.lock_world().machine.clone()
    }

    fn draw(&self) -> u64 {
        self.lock_world().random.next_u64()
    }
}

struct Locked {
    world: Arc<Mutex<World>>,
    file: PathBuf,
    epoch: u64,
}

impl Drop for Locked {
    fn drop(&mut self) {
        let mut world = self.world.lock().unwrap_or_else(PoisonError::into_inner);
        if world.epoch == self.epoch {
            world.locks.remove(&self.file);
        }
    }
}

/// An open simulated file.
struct SimulatedHandle {
    world: Arc<Mutex<World>>,
    inode: u64,
    epoch: u64,
    writes: bool,
}

impl SimulatedHandle {
    fn with<R>(&self, act: impl FnOnce(&mut World) -> io::Result<R>) -> io::Result<R> {
        let mut world = self.world.lock().unwrap_or_else(PoisonError::into_inner);
        world.inode(self.inode, self.epoch)?;
        act(&mut world)
    }
}

impl Drop for SimulatedHandle {
    fn drop(&mut self) {
        let mut world = self.world.lock().unwrap_or_else(PoisonError::into_inner);
        if world.epoch != self.epoch {
            return;
        }
        if let Some(handles) = world.handles.get_mut(&self.inode) {
            *handles -= 1;
            if *handles == 0 {
                world.handles.remove(&self.inode);
                world.sweep();
            }
        }
    }
}

impl FileHandle for SimulatedHandle {
    fn length(&self) -> io::Result<u64> {
        self.with(|world| Ok(world.inode(self.inode, self.epoch)?.present.len() as u64))
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.with(|world| {
            let present = &world.inode(self.inode, self.epoch)?.present;
            let from = usize::try_from(offset).unwrap_or(usize::MAX).min(present.len());
            let count = into.len().min(present.len() - from);
            into[..count].copy_from_slice(&present[from..from + count]);
            Ok(count)
        })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if !self.writes {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.with(|world| {
            let offset = usize::try_from(offset).map_err(|_| io::ErrorKind::FileTooLarge)?;
            let length = world.inode(self.inode, self.epoch)?.present.len();
            let growth = (offset + bytes.len()).saturating_sub(length) as u64;
            if matches!(world.failing, Some((nth, InjectedFault::Crash(_))) if nth == world.operations + 1) {
                // The write is in flight when the crash happens.
                world.inode(self.inode, self.epoch)?.write(offset, bytes);
            }
            let mut result = world.operate();
            let space = world.free_space();
            if result.is_ok() && space.is_some_and(|space| space < growth) {
                world.failures += 1;
                result = Err(io::ErrorKind::StorageFull.into());
            }
            let count = match &result {
                Ok(()) => bytes.len(),
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    let space = usize::try_from(space.unwrap_or(0)).unwrap_or(usize::MAX);
                    bytes.len().min(length.saturating_sub(offset) + space)
                }
                Err(_) => world.random.below(bytes.len() as u64 + 1) as usize,
            };
            world.inode(self.inode, self.epoch)?.write(offset, &bytes[..count]);
            result
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.with(|world| {
            let result = world.operate();
            let inode = world.inode(self.inode, self.epoch)?;
            let written = std::mem::take(&mut inode.written);
            if result.is_ok() {
                for (start, content) in written {
                    put(&mut inode.durable, start, &content);
                }
            }
            // A failed sync loses the data: the page cache marks it clean, so the next sync skips it.
            result
        })
    }

    fn cut(&self, length: u64) -> io::Result<()> {
        self.with(|world| {
            world.operate()?;
            let length = usize::try_from(length).map_err(|_| io::ErrorKind::FileTooLarge)?;
            let inode = world.inode(self.inode, self.epoch)?;
            // Models a file system that orders length changes with all other changes and persists them together.
            inode.present.truncate(length);
            inode.durable.truncate(length);
            for (start, content) in &mut inode.written {
                content.truncate(length.saturating_sub(*start));
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a file system with one durable directory.
    fn fresh(seed: u64) -> (SimulatedFiles, &'static Path) {
        let files = SimulatedFiles::new(seed);
        let directory = Path::new("/d");
        files.create_directory(directory).unwrap();
        files.sync_directory(Path::new("/")).unwrap();
        (files, directory)
    }

    #[test]
    fn the_same_seed_gives_the_same_run() {
        let story = |seed| {
            let (files, directory) = fresh(seed);
            for name in ["a", "b"] {
                let file = files.open(&directory.join(name), Open::Create).unwrap();
                file.write_at(0, &[7; 5000]).unwrap();
                files.sync_directory(directory).unwrap();
                file.write_at(3000, &[9; 9000]).unwrap();
            }
            files.crash(Keep::Some);
            ["a", "b"].map(|name| files.content(&directory.join(name)))
        };
        assert_eq!(story(1), story(1));
        assert_ne!(story(1), story(2));
    }

    #[test]
    fn data_after_a_failed_sync_is_readable_but_not_durable() {
        let (files, directory) = fresh(0);
        let path = directory.join("a");
        let file = files.open(&path, Open::Create).unwrap();
        file.sync().unwrap();
        files.sync_directory(directory).unwrap();
        file.write_at(0, b"lost").unwrap();
        files.fail(1, io::ErrorKind::Other);
        file.sync().unwrap_err();
        assert_eq!(files.content(&path).unwrap(), b"lost");
        file.sync().unwrap();
        files.crash(Keep::Nothing);
        assert_eq!(files.content(&path).unwrap(), b"");
    }

    #[test]
    fn an_unlinked_closed_file_is_freed() {
        let (files, directory) = fresh(0);
        let many = || files.lock_world().inodes.len();
        let file = files.open(&directory.join("a"), Open::Create).unwrap();
        files.sync_directory(directory).unwrap();
        files.remove(&directory.join("a")).unwrap();
        drop(file);
        assert_eq!(many(), 1, "it has its name again if the power goes");
        files.sync_directory(directory).unwrap();
        assert_eq!(many(), 0);
        let file = files.open(&directory.join("b"), Open::Create).unwrap();
        file.write_at(0, b"here").unwrap();
        files.remove(&directory.join("b")).unwrap();
        files.sync_directory(directory).unwrap();
        let mut read = [0; 4];
        assert_eq!((file.read_at(0, &mut read).unwrap(), &read), (4, b"here"), "it is open");
        files.crash(Keep::Nothing);
        assert_eq!(many(), 0);
    }

    #[test]
    fn losses_are_counted() {
        let lost = |seed, synced, keep| {
            let (files, directory) = fresh(seed);
            let file = files.open(&directory.join("a"), Open::Create).unwrap();
            files.sync_directory(directory).unwrap();
            file.write_at(0, &[7; 50_000]).unwrap();
            if synced {
                file.sync().unwrap();
            }
            files.crash(keep);
            let losses = files.take_losses();
            assert_eq!(files.take_losses(), Losses::default(), "they are told once");
            (losses.writes, losses.torn)
        };
        assert_eq!((lost(0, false, Keep::Everything), lost(0, true, Keep::Nothing)), ((0, 0), (0, 0)));
        assert_eq!(lost(0, false, Keep::Nothing), (1, 0));
        let some: BTreeSet<_> = (0..50).map(|seed| lost(seed, false, Keep::Some)).collect();
        assert!(some.contains(&(1, 1)) && some.contains(&(1, 0)), "{some:?}");
    }

    #[test]
    fn names_become_durable_when_their_directory_is_synced() {
        let (files, directory) = fresh(0);
        files.open(&directory.join("a"), Open::Create).unwrap();
        files.sync_directory(directory).unwrap();
        files.rename(&directory.join("a"), &directory.join("b")).unwrap();
        files.crash(Keep::Nothing);
        assert_eq!(files.list(directory).unwrap(), ["a"]);
        files.rename(&directory.join("a"), &directory.join("b")).unwrap();
        files.crash(Keep::Everything);
        assert_eq!(files.list(directory).unwrap(), ["b"]);
        files.crash(Keep::Nothing);
        assert_eq!(files.list(directory).unwrap(), ["a"]);
    }
}
