// Reads and changes who may call whom.

import { get, send as change } from './api.js'
import { count, list } from './dom.js'
import { sourceOf } from './places.js'

/**
 * An intention as `/v1/connect/intentions` answers it. Lists of them are in the order in which they are asked.
 * @typedef {{SourceName: string, DestinationName: string, Action?: string, Permissions?: any[], Description?: string,
 *   Precedence: number, UpdatedAt?: string}} Intention
 * @typedef {{Action?: string, Permissions?: any[]}} Rule
 */

const alike = (one, other) => one.toLowerCase() === other.toLowerCase()
const covers = (pattern, name) => pattern === starOf(name) || alike(pattern, name)

/** The peer of `peer:NAME/service`. */
export const peerOf = source => source.match(/^peer:([^/]+)\//)?.[1]
/** `*` never covers the services of a peer. */
export const starOf = source => sourceOf('*', peerOf(source))
/** Puts each source's peer into its name, so that nothing takes it for a local service. */
export const withPeers = rules => rules.map(rule => ({ ...rule, SourceName: sourceOf(rule.SourceName, rule.SourcePeer) }))
/** Finds a source among those of an entry. */
export const isSource = source => one => alike(sourceOf(one.Name, one.Peer), source)

/** What one rule says: `yes`, `no`, or `some` when it depends on the request. @param {Rule} rule */
export const answerOf = rule => rule.Permissions?.length ? 'some' : rule.Action === 'allow' ? 'yes' : 'no'

/**
 * The first intention that names both services decides.
 * @param {Intention[]} rules
 * @returns {Intention|undefined}
 */
export const deciding = (rules, source, destination) =>
  rules.find(rule => covers(rule.SourceName, source) && covers(rule.DestinationName, destination))

/** "GET and POST of paths that begin with /v1" @param {{HTTP?: any}} permission */
export function conditions({ HTTP }) {
  const { PathExact, PathPrefix, PathRegex, Methods = [], Header = [] } = HTTP ?? {}
  const path = PathExact ? `the path ${PathExact}` : PathPrefix ? `paths that begin with ${PathPrefix}`
    : PathRegex ? `paths that match ${PathRegex}` : ''
  const what = [Methods.length ? list(Methods) : '', path].filter(Boolean).join(' of ') || 'all requests'
  return Header.length ? `${what}, if ${list(Header.map(header))}` : what
}

function header({ Name, Present, Exact, Prefix, Suffix, Contains, Regex, Invert }) {
  const not = Invert ? ' not' : ''
  if (Present) return `${Name} is${not} there`
  return `${Name} ${Exact !== undefined ? `is${not} ${Exact}` : Prefix ? `does${not} begin with ${Prefix}`
    : Suffix ? `does${not} end with ${Suffix}` : Contains ? `does${not} contain ${Contains}` : `does${not} match ${Regex}`}`
    .replace('does begin', 'begins').replace('does end', 'ends').replace('does contain', 'contains').replace('does match', 'matches')
}

/**
 * Sends a change as JSON.
 * @param {string} method
 * @param {string} path below /v1/
 * @param {any} [body]
 * @returns {Promise<any>} the answer's JSON
 */
export const send = async (method, path, body) => (await change(method, path, body && JSON.stringify(body))).value

/** One entry has all intentions toward a destination. */
const place = destination => `config/service-intentions/${encodeURIComponent(destination)}`

/** @returns {Promise<any>} null if nothing names this destination */
export async function entryOf(destination) {
  try {
    return (await get(place(destination))).value
  } catch (error) {
    if (error.status === 404) return null
    throw error
  }
}

/**
 * The entry with another rule for one source.
 * @param {any} entry null if there is none
 * @param {Rule|null} rule null removes the rule
 */
export function changed(entry, source, destination, rule) {
  const sources = [...entry?.Sources ?? []]
  const at = sources.findIndex(isSource(source)), Peer = peerOf(source)
  const { Action, Permissions, ...rest } = sources[at] ?? { Name: source.slice(sourceOf('', Peer).length), Peer }
  const now = `${new Date().toISOString().slice(0, 19)}Z`
  const wanted = rule && { LegacyCreateTime: now, ...rest, ...rule, LegacyUpdateTime: now }
  if (at < 0) sources.push(wanted)
  else sources.splice(at, 1, ...wanted ? [wanted] : [])
  return { Kind: 'service-intentions', Name: destination, ...entry, Sources: sources.filter(Boolean) }
}

/**
 * Writes the entry if nobody else has changed it since `before`.
 * @param {any} before the entry that is replaced; null if there was none
 * @param {any} entry what takes its place; without sources, nothing does
 * @returns {Promise<boolean>} false if somebody was faster
 */
export async function replace(destination, before, entry) {
  const index = before?.ModifyIndex ?? 0
  if (entry?.Sources?.length) return send('PUT', `config?cas=${index}`, entry)
  return !before || send('DELETE', `${place(destination)}?cas=${index}`)
}

/**
 * The pairs whose answer a new rule changes.
 * @param {Intention[]} rules
 * @param {string[]} names all services
 * @param {Rule|null} rule
 * @returns {string[]} such as "web → api"
 */
export function affected(rules, names, source, destination, rule) {
  const isSame = one => alike(one.SourceName, source) && alike(one.DestinationName, destination)
  const Precedence = destination === '*' ? source === '*' ? 5 : 6 : source === '*' ? 8 : 9
  const after = rules.filter(one => !isSame(one))
  const at = after.findIndex(one => one.Precedence < Precedence)
  if (rule) after.splice(at < 0 ? after.length : at, 0, { SourceName: source, DestinationName: destination, Precedence, ...rule })
  const said = one => one ? answerOf(one) + (one.Permissions ? JSON.stringify(one.Permissions) : '') : 'default'
  const found = []
  for (const from of source === '*' ? names : [source]) {
    for (const to of destination === '*' ? names : [destination]) {
      if (from !== to && said(deciding(rules, from, to)) !== said(deciding(after, from, to))) found.push(`${from} → ${to}`)
    }
  }
  return found
}

/** "a → b, c → d and 5 more" */
export const few = (pairs, most = 4) =>
  list(pairs.length > most ? [...pairs.slice(0, most), `${count(pairs.length - most)} more`] : pairs)
