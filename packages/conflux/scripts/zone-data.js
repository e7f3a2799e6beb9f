'use strict'
// Packs the IANA database of time zones for `additions/zones/offsets.js`. The source is the compiled data of moment-timezone.
// The aliases come from Unicode's CLDR, as they do in Node.
//
// A zone is `OFFSETS|CHANGES|YEARLY`. Each part is a list with spaces between its items, and all numbers are in base 36.
//
// - An offset is the number of seconds that the zone is ahead of UTC. The first one applies before all changes.
// - A change is one digit for the position of its offset, and `HOURS` or `HOURS.SECONDS` since the previous change, or since 1970.
// - A yearly change is `POSITION,EARLIEST,IN_WEEK`, and applies after the last change of the list. It happens at the first instant that is
//   at least `EARLIEST` seconds after the start of 1 March, and `IN_WEEK` seconds after the start of a Thursday, both in UTC. That covers
//   rules such as "the last Sunday of October", and counting from March avoids leap days.

const assert = require('node:assert/strict')
const { keyword } = require('cldr-bcp47/bcp47/timezone.json')
const { tz } = require('moment-timezone')

const HOUR_SECONDS = 3600
const WEEK_SECONDS = 7 * 24 * HOUR_SECONDS

/** The source spells out the yearly changes for centuries. No other change is this late. */
const RECURRING_FROM = Date.UTC(2200, 0, 1) / 1000

/** Node also accepts these names, which come from ICU and are not in the database. */
const ICU_ALIASES = {
  ACT: 'Australia/Darwin',
  AET: 'Australia/Sydney',
  AGT: 'America/Buenos_Aires',
  ART: 'Africa/Cairo',
  AST: 'America/Anchorage',
  BET: 'America/Sao_Paulo',
  BST: 'Asia/Dhaka',
  CAT: 'Africa/Maputo',
  CNT: 'America/St_Johns',
  CST: 'America/Chicago',
  CTT: 'Asia/Shanghai',
  EAT: 'Africa/Nairobi',
  ECT: 'Europe/Paris',
  IET: 'America/Indianapolis',
  IST: 'Asia/Calcutta',
  JST: 'Asia/Tokyo',
  MIT: 'Pacific/Apia',
  NET: 'Asia/Yerevan',
  NST: 'Pacific/Auckland',
  PLT: 'Asia/Karachi',
  PNT: 'America/Phoenix',
  PRT: 'America/Puerto_Rico',
  PST: 'America/Los_Angeles',
  SST: 'Pacific/Guadalcanal',
  VST: 'Asia/Saigon',
}

/** @typedef {{ time: number, offset: number }} Change */

/** @param {number} number */
const digits = (number) => number.toString(36)

/** @param {number} time */
const yearOf = (time) => new Date(time * 1000).getUTCFullYear()

/** @param {number} time */
const sinceMarch = (time) => time - Date.UTC(yearOf(time), 2, 1) / 1000

/** Returns a zone's first offset, and the instants at which its offset changes. @param {string} name */
function sourceOf(name) {
  const zone = tz.zone(name)
  assert(zone !== null)
  const offsets = zone.offsets.map((minutesWest) => Math.round(-60 * minutesWest) + 0)
  /** @type {Change[]} */
  const changes = []
  for (let nth = 1; nth < offsets.length; nth++) {
    // The source also lists changes of the abbreviation alone.
    if (offsets[nth] !== offsets[nth - 1])
      changes.push({ time: Math.round(zone.untils[nth - 1] / 1000), offset: offsets[nth] })
  }
  return { first: offsets[0], changes }
}

/** Returns the yearly changes that end a list, and the start of the list that they cannot replace. @param {Change[]} changes */
function withYearlyChanges(changes) {
  const recurring = changes.filter(({ time }) => time >= RECURRING_FROM)
  const yearly = recurring.slice(0, 2).map(({ time, offset }) => {
    const times = recurring.filter((change) => change.offset === offset).map((change) => change.time)
    return { offset, earliest: Math.min(...times.map(sinceMarch)), inWeek: time % WEEK_SECONDS }
  })

  /** @param {Change} change */
  const isYearly = ({ time, offset }) =>
    yearly.some((rule) => {
      const delay = sinceMarch(time) - rule.earliest
      return (
        rule.offset === offset && time % WEEK_SECONDS === rule.inWeek && delay >= 0 && delay < WEEK_SECONDS
      )
    })
  /** Returns whether the rules give the last listed change from the one before it. @param {number} count of the listed changes */
  const endsByRule = (count) => {
    const [previous, last] = changes.slice(count - 2, count)
    return isYearly(previous) && isYearly(last) && last.time - previous.time < 52 * WEEK_SECONDS
  }

  let count = changes.length
  while (count >= 2 && endsByRule(count)) count -= 1
  const listed = changes.slice(0, count)
  assert(
    listed.every(({ time }) => time < RECURRING_FROM),
    'the yearly changes follow an unknown kind of rule',
  )
  return { listed, yearly }
}

/** @param {string} name */
function textOf(name) {
  const { first, changes } = sourceOf(name)
  const { listed, yearly } = withYearlyChanges(changes)
  const offsets = [...new Set([first, ...changes.map(({ offset }) => offset)])]
  assert(offsets.length <= 36, 'the position of an offset has one digit')

  const changeWords = listed.map(({ time, offset }, nth) => {
    const gap = time - (listed[nth - 1]?.time ?? 0)
    const hours = Math.floor(gap / HOUR_SECONDS)
    const seconds = gap - hours * HOUR_SECONDS
    return `${digits(offsets.indexOf(offset))}${digits(hours)}${seconds === 0 ? '' : `.${digits(seconds)}`}`
  })
  const yearlyWords = yearly.map(({ offset, earliest, inWeek }) =>
    [offsets.indexOf(offset), earliest, inWeek].map(digits).join(','),
  )
  return [offsets.map(digits), changeWords, yearlyWords].map((words) => words.join(' ')).join('|')
}

/** Returns the canonical name for each alias of a zone. */
function canonicalNames() {
  /** @type {Map<string, string>} */
  const names = new Map(Object.entries(ICU_ALIASES))
  for (const entry of Object.values(keyword.u.tz)) {
    const [canonical, ...aliases] = /** @type {any} */ (entry)['_alias']?.split(' ') ?? []
    for (const alias of aliases) names.set(alias, canonical)
  }
  return names
}

/**
 * Returns the version of the database, and its zones. Zones with equal data share an entry, which has all their names. An alias has the
 * form `ALIAS=CANONICAL`.
 */
function zoneData() {
  /** @type {Map<string, string[]>} */
  const namesByText = new Map()
  const canonical = canonicalNames()
  const zones = [...tz.names().map((name) => [name, name]), ...Object.entries(ICU_ALIASES)]
  for (const [name, source] of zones) {
    const text = textOf(source)
    const word = canonical.has(name) ? `${name}=${canonical.get(name)}` : name
    namesByText.set(text, [...(namesByText.get(text) ?? []), word])
  }
  return {
    version: tz.dataVersion,
    zones: Array.from(namesByText, ([text, names]) => [names.join(' '), text]),
  }
}

module.exports = { zoneData }
