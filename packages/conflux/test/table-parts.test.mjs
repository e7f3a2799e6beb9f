// Tests the parts of selects and the columns of the type `roomId`, in scripts and inside Node.
import assert from 'node:assert/strict'
import path from 'node:path'
import { describe, test } from 'node:test'
import { start } from 'conflux/testing'
import { load } from './chat.mjs'
import { Programs } from './programs.mjs'

const PARTS = [
  'select id from listings',
  { city: 'join sellers using (seller)' },
  'where true -- A comment ends with its part.',
  { city: 'and city = :city' },
  { isNew: 'and isNew = :isNew' },
  { sort: { cheap: 'order by price, id', dear: 'order by price desc, id' } },
]

/** @param {unknown} sql @param {string} [key] the declaration of the column `id` */
const marketOf = (sql, key = 'integer') => `
const kind = { initialState: {}, mutations: { set({ state }, fields) { Object.assign(state, fields) } } }
export const rooms = {
  user: { ...kind, tables: { sellers: { from: '', columns: { seller: 'roomId', city: 'text' } } } },
  shop: {
    ...kind,
    tables: {
      listings: {
        from: 'listings.$id',
        columns: { id: '${key}', seller: 'roomId', price: 'integer', isNew: 'boolean' },
        indexes: [['seller', 'price']],
      },
    },
    selects: { page: { rooms: 'all', sql: ${JSON.stringify(sql)}, params: (_, params) => params } },
  },
}`

const CITIES = { anna: 'Bern', 'ben/2': 'Rome', '007': 'Bern' }
const LISTINGS = Array.from({ length: 12 }, (_, id) => ({
  id,
  seller: Object.keys(CITIES)[id % 3],
  price: (id * 7) % 5,
  isNew: id % 2 === 0,
}))

async function market(t, formOf) {
  const site = await start(await formOf(t, marketOf(PARTS)))
  t.after(site.close)
  for (const [seller, city] of Object.entries(CITIES)) {
    const own = LISTINGS.filter((listing) => listing.seller === seller)
    const listings = Object.fromEntries(own.map((listing) => [listing.id, { ...listing, seller: 'eve' }]))
    await site.room(`user/${seller}`).perform('set', [{ city }])
    await site.room(`shop/${seller}`).perform('set', [{ listings }])
  }
  return site
}

const FORMS = {
  'as a script': (t, source) => path.join(new Programs(t, { 'app.js': source }).directory, 'app.js'),
  'inside Node': (_, source) => load(source),
}

for (const [form, formOf] of Object.entries(FORMS))
  describe(form, () => {
    test('each combination of parts equals a plain model', async (t) => {
      const user = (await market(t, formOf)).as('eve')
      for (const city of [undefined, null, 'Bern', ''])
        for (const isNew of [undefined, true, false])
          for (const [sort, sign] of Object.entries({ cheap: 1, dear: -1 })) {
            const wanted = LISTINGS.filter(({ seller }) => CITIES[seller] === (city ?? CITIES[seller]))
              .filter((listing) => listing.isNew === (isNew ?? listing.isNew))
              .toSorted((one, other) => sign * (one.price - other.price))
              .map(({ id }) => ({ id }))
            const params = { city, isNew, sort }
            assert.deepEqual(await user.query('page', [params]), wanted, JSON.stringify(params))
          }
      t.mock.method(console, 'error', () => {})
      for (const params of [{}, { sort: 'price' }])
        await assert.rejects(user.query('page', [params]), /as `sort`; the choices are cheap, dear/)
    })

    test('a roomId has the name after the first slash, and ignores a field', async (t) => {
      const site = await market(t, formOf)
      await site.room('user').perform('set', [{ city: 'Oslo', seller: 'eve' }])
      await site.room('user/anna').perform('set', [{ city: 'Graz', seller: 'eve' }])
      assert.deepEqual(await site.sql('select seller, city from sellers order by room'), [
        { seller: null, city: 'Oslo' },
        { seller: '007', city: 'Bern' },
        { seller: 'anna', city: 'Graz' },
        { seller: 'ben/2', city: 'Rome' },
      ])
    })

    test('wrong parts are refused when the code loads', async (t) => {
      const all = 'select id from listings'
      for (const [source, message] of [
        [marketOf([]), /the select "page": its SQL has no parts/],
        [marketOf([all, { a: '', b: '' }]), /has the part \{"a":"","b":""\}/],
        [marketOf([all, { caller: 'where seller = :caller' }]), /cannot depend on `caller`/],
        [marketOf([all, { sort: {} }]), /`sort` has no text to choose/],
        [marketOf([all, { sort: '' }, { sort: { up: '' } }]), /the parts named `sort` differ/],
        [marketOf([all, ...Array.from('abcdefg', (name) => ({ [name]: '' }))]), /give 128 statements/],
        [marketOf([all, { max: 'where prise < :max' }]), /the statement "max" of .* no such column: prise/],
        [marketOf(all, 'roomId'), /"id" is a key of the path/],
      ]) {
        await assert.rejects(async () => (await start(await formOf(t, source))).close(), message)
      }
    })
  })
