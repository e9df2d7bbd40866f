// What the servers' journal knows of the last hour: when something failed, and what changed shortly before.

import { get } from './api.js'
import { h } from './dom.js'
import { causes } from './health.js'
import { folded, likeness } from './history.js'
import { clock, learn, since, span } from './since.js'

const hour = 3600_000, most = 2000
/** Changes of registrations, intentions, settings and keys count if they happened so long before a failure. */
const before = 600_000
const worst = ['passing', 'maintenance', 'warning', 'critical']

/** Rows of the journal, the latest first: changes of health, and all others. @type {any[]} */
let health = []
/** @type {any[]} */
let others = []
let isKnown = false
/** The rows of each service and node in `health`, the latest first. @type {Map<string, any[]>} */
let owned = new Map()
/** The same for their registrations. @type {Map<string, any[]>} */
let registered = new Map()
/** The names in the last list of each kind. @type {Map<string, Set<string>>} */
const listed = new Map()
/** When a name came while the page was open. The journal is asked only seconds later. @type {Map<string, number>} */
const arrived = new Map()

/** Forgets what another token saw. */
export function forget() {
  health = []
  others = []
  owned = new Map()
  registered = new Map()
  listed.clear()
  arrived.clear()
  isKnown = false
}

/** Notes what is new in a list of all services or nodes. Returns those names, such as "service web". @param {string} kind @param {{Name: string}[]} lines */
export function arrivals(kind, lines) {
  const before = listed.get(kind), fresh = before ? lines.filter(line => !before.has(line.Name)).map(line => `${kind} ${line.Name}`) : []
  listed.set(kind, new Set(lines.map(line => line.Name)))
  for (const [name, at] of arrived) if (at < Date.now() - hour) arrived.delete(name)
  for (const name of fresh) arrived.set(name, Date.now())
  return fresh
}

/**
 * When nothing of something was registered.
 * @param {any[]} rows of the journal: the registrations of its instances or nodes, the latest first
 * @param {number} count how many of them there are now
 * @returns {[number, number][]} from and to, in ms since 1970
 */
export function absences(rows, count) {
  const keyOf = row => `${row.Node} ${row.Name}`, ordered = [...rows].reverse()
  const first = new Map(rows.map(row => [keyOf(row), row])), last = new Map(ordered.map(row => [keyOf(row), row]))
  // One that the journal does not name was there all the time.
  if (count > [...last.values()].filter(row => row.Action !== 'deleted').length) return []
  const there = new Set([...first.keys()].filter(key => first.get(key).Action !== 'created'))
  /** @type {[number, number][]} */
  const found = there.size ? [] : [[0, Infinity]]
  for (const row of ordered) {
    const at = +new Date(row.Time), wasEmpty = !there.size
    if (row.Action === 'deleted') there.delete(keyOf(row))
    else there.add(keyOf(row))
    if (wasEmpty && there.size) found[found.length - 1][1] = at
    else if (!wasEmpty && !there.size) found.push([at, Infinity])
  }
  return found
}

/** @param {{kind: string, name: string, instances?: number, line?: any}} cause @returns {[number, number][]} */
function absencesOf({ kind, name, instances, line }) {
  const found = absences(registered.get(`${kind} ${name}`) ?? [], instances ?? line?.Instances ?? 1), at = arrived.get(`${kind} ${name}`)
  return found.length || !at ? found : [[0, at]]
}

/** When it was registered, if that was within the last hour. @param {any} cause */
export const birth = cause => absencesOf(cause).map(([, to]) => to).filter(Number.isFinite).at(-1)

/** Reads what is new in the journal. @param {AbortSignal} signal */
export async function remember(signal) {
  const from = new Date(Date.now() - hour), asked = new Date()
  const read = async (kinds, known) => {
    const after = known.length ? `&after=${known[0].ID}` : ''
    const { value } = await get(`operator/journal?kind=${kinds}&limit=${most}&since=${from.toISOString()}${after}`, signal)
    // Reading a time takes long, and each is compared with many others.
    for (const row of value) row.at = +new Date(row.Time)
    return [...value, ...known].filter(row => row.at >= +from).slice(0, most)
  }
  const found = await Promise.all([read('check,node', health), read('service,intention,config,key', others)])
  if (signal.aborted) return
  health = found[0]
  others = found[1]
  owned = grouped(health.filter(isHealth), owner)
  registered = grouped([...health, ...others].filter(row => row.Name && (row.Kind === 'service' || row.Kind === 'node')),
    row => `${row.Kind} ${row.Service || row.Node}`)
  isKnown = true
  learn(health.filter(isHealth), from, asked)
}

/** @param {any[]} rows @param {(row: any) => string} keyOf @returns {Map<string, any[]>} in the order of the rows */
function grouped(rows, keyOf) {
  const groups = new Map()
  for (const row of rows) if (!groups.get(keyOf(row))?.push(row)) groups.set(keyOf(row), [row])
  return groups
}

const isHealth = row => row.Kind === 'check' || row.Action === 'lost' || row.Action === 'found'

/**
 * What fails or warns by itself. What fails because of it stands under it.
 * @returns {(import('./health.js').Cause & {since?: import('./since.js').Since})[]}
 */
export function roots(overview) {
  /** @type {any[]} */
  const all = causes(overview).map(cause => ({ ...cause, since: since(`${cause.kind} ${cause.name}`) }))
  // What began before the journal does is older than all that it tells.
  const began = cause => cause.since?.isExact ? +cause.since.at : 0
  const services = new Map(all.filter(cause => cause.kind === 'service').map(cause => [cause.name, cause]))
  const above = new Map()
  for (const other of services.values()) {
    if (other.state !== 'critical') continue
    for (const cause of other.line.CalledBy.map(name => services.get(name))) {
      if (cause && began(other) < began(above.get(cause) ?? cause)) above.set(cause, other)
    }
  }
  // A cause is older than all under it, so this ends.
  for (const cause of above.keys()) {
    let top = cause
    while (above.has(top)) top = above.get(top)
    top.hits = [...new Set([...top.hits, cause.line, ...cause.hits])].filter(line => line.Name !== top.name)
  }
  return all.filter(cause => !above.has(cause))
}

const owner = row => row.Kind === 'check' && row.Service ? `service ${row.Service.replace(/-sidecar-proxy$/, '')}` : `node ${row.Node}`

/** The place of a time in the last hour. */
const minute = time => Math.max(0, Math.min(60, (time - Date.now() + hour) / 60_000))

/**
 * The last hour of something: from where to where it was in which state, in minutes.
 * @param {{state: string, since?: import('./since.js').Since}} cause @param {any[]} changes the latest first
 * @returns {{state: string, from: number, to: number}[]}
 */
function parts(cause, changes) {
  const rows = [...changes].reverse()
  const last = cause.state === 'passing' ? 60 : cause.since?.isExact ? minute(+cause.since.at) : 0
  const stateOf = text => text === 'lost' ? 'critical' : worst.includes(text) ? text : 'passing'
  /** The state of each check. Those that the journal tells nothing about pass. */
  const checks = new Map()
  for (const row of rows) {
    const key = `${row.Kind} ${row.Node} ${row.Name}`
    if (!checks.has(key)) checks.set(key, stateOf(row.Kind === 'check' ? row.Before : ''))
  }
  const now = () => worst[Math.max(0, ...[...checks.values()].map(state => worst.indexOf(state)))]
  const found = [{ state: now(), from: 0, to: 60 }]
  for (const row of rows) {
    checks.set(`${row.Kind} ${row.Node} ${row.Name}`, stateOf(row.Kind === 'check' ? row.After : row.Action))
    const at = minute(row.at), part = found[found.length - 1]
    if (at >= last) break
    if (part.state === now()) continue
    part.to = at
    found.push({ state: now(), from: at, to: 60 })
  }
  const part = found[found.length - 1]
  if (part.state === cause.state) return found
  part.to = last
  return [...found, { state: cause.state, from: last, to: 60 }]
}

/** The shortest part that one can see, in minutes. */
const least = .7
const tops = { critical: 0, warning: 6, maintenance: 8, passing: 10, absent: 11 }
const fills = { critical: 'c', warning: 'w', maintenance: 'n', passing: 'p', absent: 'n' }

/**
 * The last hour as a skyline, and how often it failed. Nothing without a journal.
 * @param {any} cause @param {any[]} [changes] those that concern it, the latest first
 * @param {[number, number][]} [gaps] when it was not registered
 */
export function past(cause, changes = owned.get(`${cause.kind} ${cause.name}`) ?? [], gaps = absencesOf(cause)) {
  if (!isKnown) return null
  let all = parts(cause, changes)
  for (const [from, to] of gaps.map(gap => gap.map(minute))) {
    all = [...all.filter(part => part.from < from).map(part => ({ ...part, to: Math.min(part.to, from) })), { state: 'absent', from, to },
      ...all.filter(part => part.to > to).map(part => ({ ...part, from: Math.max(part.from, to) }))]
  }
  const times = all.filter(part => part.state === 'critical').length
  return {
    times,
    line: h('svg', { class: 'sky', viewBox: '0 0 60 12', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, all.map(({ state, from, to }) => {
      // What has just begun is seen, too.
      const begin = Math.min(from, 60 - least).toFixed(2)
      return h('path', { class: fills[state], d: `M${begin} ${tops[state]}H${Math.max(to, from + least).toFixed(2)}V12H${begin}z` })
    })),
  }
}

const isBad = row => [row.Before, row.After, row.Action].some(text => text === 'critical' || text === 'warning' || text === 'lost')

/** True if it failed or warned within the last hour. @param {string} name such as "service web" */
export const hasPast = name => owned.get(name)?.some(isBad) ?? false

/** The last hour of an instance. Nothing if it passed all the time. @param {boolean} isAlone no other instance is on its node */
export function pastOf(service, { node, id, sidecars, state }, isAlone) {
  const ids = [id, ...sidecars.map(other => other.Service.ID)]
  const beside = owned.get(`service ${service}`)?.filter(row => row.Node === node) ?? []
  // Older servers did not write down the instance.
  if (!isAlone && beside.some(row => !row.ServiceID)) return null
  const changes = [...beside.filter(row => isAlone || ids.includes(row.ServiceID)), ...owned.get(`node ${node}`) ?? []]
    .sort((a, b) => b.at - a.at)
  if (state === 'passing' && !changes.some(isBad)) return null
  const own = registered.get(`service ${service}`)?.filter(row => row.Node === node && row.Name === id) ?? []
  return past({ state, since: changes[0] && { isExact: true, at: new Date(changes[0].at) } }, changes, absences(own, 1))?.line
}

/** The axis of all these hours. */
export const axis = () => isKnown && h('div', { class: 'axis', 'aria-hidden': 'true', key: 'axis' },
  h('div', {}, h('span', {}, clock(new Date(Date.now() - hour)).slice(0, 5)), h('span', {}, 'now')))

/** True if a change concerns what fails. */
function touches(row, { kind, name }) {
  if (row.Kind === 'key') return row.Name.split('/').includes(name)
  if (kind === 'node') return row.Node === name
  return row.Service === name || row.Kind !== 'service' && row.Name === name
}

/** What changed in the ten minutes before something failed, the nearest first. Like changes are one line. */
export function prior(cause) {
  if (!cause.since?.isExact) return []
  const at = +cause.since.at
  const isNear = row => row.at <= at && row.at >= at - before && touches(row, cause)
  const near = [...others.filter(isNear), ...health.filter(row => !isHealth(row) && isNear(row))].sort((a, b) => b.at - a.at)
  return [...grouped(near, likeness).values()].slice(0, 3).map(rows =>
    h('li', { key: String(rows[0].ID) }, h('span', {}, folded(rows)), h('span', { class: 'dim' }, `${span(at - rows[0].at)} before`)))
}
