// Other rooms: `read` and `also`, which reach.rs implements.

// The states that the running function has read. Rust fills and empties it.
const lentRooms = [];

function roomName(name, room) {
  if (typeof room === 'string' && room.isWellFormed()) return room;
  throw new TypeError(name + ' ' + MESSAGES.wrongRoom(show(room)));
}

const read = (room) => host.read(roomName('read', room), lentRooms);

function also(room, method, args = []) {
  if (typeof method !== 'string' || !method.isWellFormed() || !host.isArray(args)) {
    throw new TypeError('also ' + MESSAGES.wrongAlso(show(method), show(args)));
  }
  const text = host.text(args, 'the array of arguments for also');
  if (text === undefined) throw new TypeError('also got ' + complaint(args, 'args'));
  host.also(roomName('also', room), method, text);
}
