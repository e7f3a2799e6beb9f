// The container of bench/neighbours for selects and accounts. Each room has notes, and anybody may read them.
import { authKind } from '../../../packages/conflux/browser/auth-kind.js'

const notes = {
  initialState: { notes: [] },
  methods: { add: (context, text, repeats) => ({ text: text.repeat(repeats) }) },
  reduce: (state, note) => void state.notes.push(note),
  tables: { notes: { from: 'notes.$id', columns: { id: 'integer', text: 'text' }, search: ['text'] } },
  // The node shares the results of equal runs, so each select takes a number that differs from run to run.
  selects: {
    list: { sql: 'select id, :run as run from notes order by id limit 50', params: (_, run) => ({ run }) },
    search: {
      sql: 'select id, :run as run from notes_text(words_in(:text, :rooms)) order by rank limit 20',
      rooms: 'all',
      params: (_, run, text, rooms) => ({ run, text, rooms }),
    },
    contains: {
      sql: 'select id, :run as run from notes where instr(text, :part)',
      params: (_, run, part) => ({ run, part }),
    },
    endless: {
      sql: 'with recursive up(n) as (select :run union all select n from up) select count(*) from up',
      params: (_, run) => ({ run }),
    },
  },
}

export const rooms = { notes, auth: authKind() }
