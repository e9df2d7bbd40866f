// Since when something is as it is.
//
// The page notes the changes that it sees while it is open. The servers' journal tells what happened before, and while the page
// heard nothing.

/**
 * `isAsked`: the journal has told what it knows. `isStart`: it has not passed yet since it was registered.
 * @typedef {{state: string, at: Date, isExact: boolean, isAsked?: boolean, isStart?: boolean, learned?: Date}} Since
 */

/** @type {Map<string, Since>} */
const known = new Map()
/** The changes that this page has seen, the latest first. @type {{name: string, from: string, to: string, at: Date, isOwn?: boolean}[]} */
export const seen = []
/** From when on `seen` is complete. */
export let complete = new Date()
const kept = 200
/** A check is critical until its first result. If that passes within so many ms, nothing has failed. */
const grace = 120_000
/** True while each change reaches the page at once. Otherwise nobody can say when it happened. */
let isFollowing = false
/** A computer that slept hears late of changes. Then this time stands still for longer than `nap`. */
let awake = Date.now()
const nap = 15_000
setInterval(() => {
  if (Date.now() - awake > nap) pause()
  awake = Date.now()
}, 5000)

/**
 * Notes the services and nodes that do not pass. There may be thousands of others, and nobody asks since when they are well.
 * @param {Map<string, string>} states names, such as "service web", and their states
 * @param {(name: string) => boolean} isThere false for what was deregistered
 * @param {Set<string>} arrived what was registered just now
 */
export function note(states, isThere, arrived) {
  const at = new Date()
  const isExact = isFollowing && +at - awake < nap
  const tell = (name, from, to) => { if (isExact) seen.unshift({ name, from, to, at, isOwn: true }) }
  for (const [name, state] of states) {
    const before = known.get(name)?.state ?? 'passing'
    if (before === state) continue
    const isStart = state === 'critical' && arrived.has(name)
    known.set(name, { state, at, isExact, isStart })
    if (!isStart) tell(name, before, state)
  }
  for (const [name, { state, at: began, isStart }] of known) {
    if (states.has(name)) continue
    known.delete(name)
    if (isThere(name) && !(isStart && +at - +began < grace)) tell(name, state, 'passing')
  }
  seen.length = Math.min(seen.length, kept)
  isFollowing = true
}

/** The servers have answered, and nothing has changed. */
export function goOn() { isFollowing = true }

/** True if the journal may know more about when something began. */
export function isUnsure() {
  for (const { isExact, isAsked } of known.values()) if (!isExact && !isAsked) return true
  return false
}

const failing = ['critical', 'warning']

/** The rows that only tell of a new check's wait for its first result. @param {any[]} rows of the journal, the latest first */
export function starts(rows) {
  const found = new Set(), next = new Map()
  for (const row of rows) {
    const key = `${row.Kind} ${row.Node} ${row.Name}`, end = next.get(key)
    next.set(key, row)
    if (row.Kind !== 'check' || row.Before || row.After !== 'critical' || failing.includes(end?.After)) continue
    if ((end ? Date.parse(end.Time) : Date.now()) - Date.parse(row.Time) < grace) found.add(row).add(end)
  }
  return found
}

/**
 * Takes over what happened before.
 * @param {{Time: string, Kind: string, Node: string, Name: string, Service: string, Before: string, After: string}[]} rows of the
 *   journal, the latest first: nodes that were lost or found, and checks
 * @param {Date} from when they begin
 * @param {Date} asked when they were read. The journal learns of a change some moments after the page.
 */
export function learn(rows, from, asked) {
  /** The last change of each check and node. */
  const last = new Map()
  /** @type {typeof seen} */
  const changes = []
  /** The page has taken these for failures and their ends. */
  const harmless = new Set(), waits = starts(rows)
  for (const row of rows) {
    const name = row.Kind === 'check' && row.Service ? `service ${row.Service.replace(/-sidecar-proxy$/, '')}` : `node ${row.Node}`
    const to = row.After || 'passing'
    const key = `${row.Kind} ${row.Node} ${row.Name}`
    if (!last.has(key)) last.set(key, { name, to, at: new Date(row.Time) })
    if (waits.has(row) && +asked - Date.parse(row.Time) < grace) harmless.add(name)
    // What passes from its first moment has not become well again.
    if (waits.has(row) || to === (row.Before || 'passing')) continue
    // Many instances that fail together are one line.
    const later = changes.at(-1)
    if (later?.name === name && later.to === to) later.at = new Date(row.Time)
    else changes.push({ name, from: row.Before || 'passing', to, at: new Date(row.Time) })
  }
  // Something fails since the first of its failing checks does.
  for (const { name, to, at } of last.values()) {
    const now = known.get(name)
    if (!now || now.isExact || !failing.includes(now.state) || !failing.includes(to)) continue
    if (now.learned === undefined || at < now.learned) now.learned = at
  }
  for (const now of known.values()) {
    if (now.learned) Object.assign(now, { at: now.learned, isExact: true })
    now.isAsked = true
    delete now.learned
  }
  const fresh = seen.filter(one => one.isOwn && +asked - +one.at < 5000 && !harmless.has(one.name) && !changes.slice(0, 20).some(other => other.name === one.name && other.to === one.to))
  seen.splice(0, seen.length, ...[...fresh, ...changes].slice(0, kept))
  if (changes.length < kept) complete = from
}

/** The page hears nothing for a while. */
export function pause() { isFollowing = false }

/** @param {string} name @returns {Since|undefined} */
export const since = name => known.get(name)

/** "14:28:30". The browser's own way takes long the first time. @param {Date} at */
export const clock = at => [at.getHours(), at.getMinutes(), at.getSeconds()].map(part => String(part).padStart(2, '0')).join(':')

/** "4 min" */
export function age(at) {
  const seconds = Math.round((Date.now() - at) / 1000)
  if (seconds < 10) return 'just now'
  if (seconds < 60) return `${seconds} s`
  const minutes = Math.floor(seconds / 60)
  if (minutes < 60) return `${minutes} min`
  const hours = Math.floor(minutes / 60)
  return hours < 24 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`
}

/** "35 s", "4 min", "41 days". @param {number} time in ms */
export function span(time) {
  if (time < 59_500) return `${Math.round(time / 1000)} s`
  if (time < 3600_000) return `${Math.round(time / 60_000)} min`
  const hours = Math.round(time / 3600_000)
  return hours < 48 ? `${hours} h` : hours < 24 * 730 ? `${Math.floor(hours / 24)} days` : `${Math.floor(hours / 24 / 365)} years`
}
