// Requests to this agent's HTTP API, and the state of the connection to the servers.

import { datacenter, isFar, own } from './places.js'
import { pause } from './since.js'

const key = own('serai-token')
const listeners = new Set()

/** What the page knows about its connection. */
export const connection = {
  /** Since when there has been no answer. @type {Date|null} */ lost: null,
  /** The last answer. @type {Date|null} */ heard: null,
  /** Not even the agent answers that this page came from. */ isAgentLost: false,
  /** The servers have no leader, so answers may be old. */ isLeaderless: false,
}

/** Calls `listener` after each change of the connection. */
export const onConnection = listener => listeners.add(listener)

function tell(changes) {
  Object.assign(connection, changes)
  for (const listener of listeners) listener()
}

/** The token lives in this tab only, and is only sent as a header. */
export const token = {
  get: () => sessionStorage.getItem(key) ?? '',
  set(value) {
    if (value) sessionStorage.setItem(key, value)
    else sessionStorage.removeItem(key)
  },
}

export class Refusal extends Error {
  constructor(status, text) {
    super(text)
    this.status = status
  }
}

/** The address of each request. Routes that an agent answers itself ignore `dc`, so ask them only at home. @param {string} path below /v1/ */
export const url = path => `/v1/${path}${isFar ? `${path.includes('?') ? '&' : '?'}dc=${encodeURIComponent(datacenter)}` : ''}`

/**
 * @param {string} path below /v1/
 * @param {AbortSignal} [signal]
 * @param {string} [secret] the token to ask with
 * @returns {Promise<{value: any, index: number, isFiltered: boolean, hasLeader: boolean, size: number}>} without what the
 *   token may not see, if `isFiltered`; the size is in characters
 */
export async function get(path, signal, secret = token.get()) {
  const { text, ...answer } = await ask(path, signal, secret)
  return { ...answer, value: JSON.parse(text), size: text.length }
}

async function ask(path, signal, secret = token.get()) {
  const response = await fetch(url(path), { signal, headers: secret ? { 'X-Consul-Token': secret } : {} })
  const text = await response.text()
  if (!response.ok) throw new Refusal(response.status, text.trim())
  return {
    text, index: Number(response.headers.get('X-Consul-Index') ?? 0),
    isFiltered: response.headers.get('X-Consul-Results-Filtered-By-Acls') === 'true',
    hasLeader: response.headers.get('X-Consul-Knownleader') !== 'false',
  }
}

/**
 * Changes something.
 * @param {string} method
 * @param {string} path below /v1/
 * @param {BodyInit} [body]
 * @returns {Promise<{value: any, index: number}>} the index that a key has after the change, or 0
 */
export async function send(method, path, body) {
  const secret = token.get()
  const response = await fetch(url(path), { method, body, headers: secret ? { 'X-Consul-Token': secret } : {} })
  const text = await response.text()
  if (!response.ok) throw new Refusal(response.status, text.trim())
  return { value: text && JSON.parse(text), index: Number(response.headers.get('X-Consul-ModifyIndex') ?? 0) }
}

const sleep = (time, signal) => new Promise(done => {
  const end = () => {
    clearTimeout(timer)
    signal.removeEventListener('abort', end)
    done(undefined)
  }
  const timer = setTimeout(end, time)
  if (signal.aborted) end()
  else signal.addEventListener('abort', end)
})

/** Resolves when somebody looks at the page. Pages in the background ask nothing, because a browser has few connections. */
const inSight = () => new Promise(done => document.addEventListener('visibilitychange', done, { once: true }))

/** Requests that wait for a change. @type {Set<AbortController>} */
const waiting = new Set()
/** Who only looks at another tab for a moment misses nothing. */
const glance = 10_000
let leaving = 0
document.addEventListener('visibilitychange', () => {
  clearTimeout(leaving)
  if (document.hidden) leaving = setTimeout(() => { for (const one of waiting) one.abort() }, glance)
})

/** Called when services, nodes or their checks have changed. @type {Set<() => void>} */
const curious = new Set()
export function tellNews() { for (const wake of [...curious]) wake() }

/** Resolves when there is news, but after `least` ms at the earliest and after `most` at the latest. */
async function news(least, most, signal) {
  let isHere = false, wake = () => { isHere = true }
  const hear = () => wake()
  curious.add(hear)
  await sleep(least, signal)
  if (!isHere && most > least) {
    const end = new AbortController()
    wake = () => end.abort()
    signal.addEventListener('abort', wake, { once: true })
    await sleep(most - least, end.signal)
    signal.removeEventListener('abort', wake)
  }
  curious.delete(hear)
}

/** How often the page asks whether anybody is there, and how long it waits for the answer. */
const beat = 10_000, patience = 8_000

/**
 * Watches the connection. A request that waits for a change does not tell: an agent without servers keeps it, and asks the
 * next server that it finds.
 * @param {AbortSignal} signal
 */
export async function watchConnection(signal) {
  while (!signal.aborted) {
    if (document.hidden) await inSight()
    const end = new AbortController()
    const timer = setTimeout(() => end.abort(), patience)
    try {
      const { value: leader } = await get('status/leader', end.signal)
      tell({ lost: null, heard: new Date(), isLeaderless: leader === '' })
    } catch (error) {
      pause()
      const isLeaderless = error instanceof Refusal && /^(?!Remote DC).*leader/is.test(error.message)
      if (isLeaderless) tell({ lost: null, heard: new Date(), isLeaderless })
      else tell({ lost: connection.lost ?? connection.heard ?? new Date(), isAgentLost: error instanceof TypeError })
    }
    clearTimeout(timer)
    await sleep(connection.lost ? 2000 : beat, signal)
  }
}

/**
 * Follows an answer: calls `show` with each new one, at most once a second, until `signal` ends it. Failed requests are
 * repeated.
 * @param {string} path below /v1/
 * @param {(value: any, isFiltered: boolean) => number|void} show gets the same object again when nothing has changed, and returns for
 *   how many seconds to wait for a change. Outputs of checks change without one.
 * @param {AbortSignal} signal
 * @param {(error: Refusal) => void} refuse called once, instead of `show`, for an answer that repeating does not change
 * @param {number} [every] asks again after so many seconds instead of waiting for a change. A browser has six connections
 *   for all tabs, so a page waits for one or two answers only.
 * @param {number} [quiet] how many seconds that are while no service, node or check changes, unless `show` says otherwise
 */
export async function follow(path, show, signal, refuse, every = 0, quiet = Math.max(every, 30)) {
  const mark = path.includes('?') ? '&' : '?'
  let index = 0, seconds = 60, failures = 0, isStale = false, last = '', value
  while (!signal.aborted) {
    if (document.hidden) {
      if (!every) pause()
      await inSight()
      index = 0
      continue
    }
    let answer
    const asking = new AbortController(), end = () => asking.abort()
    signal.addEventListener('abort', end)
    waiting.add(asking)
    try {
      const options = isStale ? `${mark}stale` : index && !every ? `${mark}index=${index}&wait=${seconds}s` : ''
      answer = await ask(path + options, asking.signal)
    } catch (error) {
      if (signal.aborted) return
      // Nobody looks at the page.
      if (asking.signal.aborted) continue
      if (!every) pause()
      index = 0
      if (error instanceof Refusal && error.status < 500 && error.status !== 429) return refuse(error)
      // Without a leader, each server still answers what may be old.
      isStale = error instanceof Refusal && !isStale
      if (isStale) continue
      failures += 1
      await sleep(Math.min(5000, 500 * 2 ** failures), signal)
      continue
    } finally {
      signal.removeEventListener('abort', end)
      waiting.delete(asking)
    }
    if (signal.aborted) return
    // An index that goes back belongs to a state that was replaced.
    index = answer.index < index ? 0 : answer.index
    failures = 0
    if (answer.hasLeader) isStale = false
    seconds = every ? quiet : 60
    // A mistake in one answer's drawing must not end the page's connection.
    try {
      // A large answer is read and drawn only when it differs.
      if (answer.text !== last) value = JSON.parse(answer.text)
      last = answer.text
      seconds = show(value, answer.isFiltered) || seconds
    } catch (error) { reportError(error) }
    // Large answers are asked for less often, so that an open page costs the servers little.
    const least = Math.max(1000 * every, 1000, last.length / 500)
    if (every) await news(least, 1000 * seconds, signal)
    else await sleep(least, signal)
  }
}

/**
 * Follows rows of the journal, the latest first. Asks only for new ones.
 * @param {string} query what to ask for
 * @param {number} limit how many rows to keep
 * @param {(rows: any[], isFiltered: boolean) => void} show called when there are new ones
 * @param {AbortSignal} signal
 */
export async function followJournal(query, limit, show, signal) {
  /** @type {any[]|undefined} */
  let rows
  while (!signal.aborted) {
    if (document.hidden) await inSight()
    try {
      const { value, isFiltered } = await get(`operator/journal?limit=${limit}&${query}${rows?.length ? `&after=${rows[0].ID}` : ''}`, signal)
      if (signal.aborted) return
      if (value.length || !rows) show(rows = [...value, ...rows ?? []].slice(0, limit), isFiltered)
    } catch (error) {
      if (signal.aborted || error instanceof Refusal && error.status < 500 && error.status !== 429) return
    }
    await news(rows ? 10_000 : 2000, 30_000, signal)
    // The journal learns of a change some moments after the page.
    await sleep(1500, signal)
  }
}
