// What the health of instances, services and nodes is called, and what is the cause of what.

import { count, list, many } from './dom.js'

const worst = ['passing', 'warning', 'critical', 'maintenance']

/**
 * A service of `/v1/health/overview`.
 * @typedef {{Name: string, Kind?: string, Tags?: string[], Instances: number, Critical?: number, Warning?: number,
 *   Maintenance?: number, ByNode?: number, CalledBy?: string[], Says?: Saying[], SaysMore?: number, Routing?: string[]}} Line
 * @typedef {{Check: string, Status: string, Output: string, Count: number}} Saying
 * @typedef {{kind: 'service'|'node', name: string, state: string, words: string, says: Saying[], more: number,
 *   line?: Line, instances?: number, hits: Line[],
 *   since?: import('./since.js').Since}} Cause
 */

/** @param {any} line anything that counts its instances as a `Line` does */
export const stateOf = line =>
  line.Critical ? 'critical' : line.Warning ? 'warning' : line.Maintenance ? 'maintenance' : 'passing'

/** "4 of 6 fail", or only the number of instances when all pass. @param {any} line @param {string} [what] */
export function words(line, what = '') {
  const all = line.Instances
  const part = number => number < all ? `${count(number)} of ${count(all)}` : all > 1 ? `All ${count(all)}` : what ? 'The only' : '1'
  const of = (number, one, more) => `${part(number)}${what && ` ${what}${all === 1 ? '' : 's'}`} ${number === 1 ? one : more}`
  if (line.Critical) return of(line.Critical, 'fails', 'fail')
  if (line.Warning) return of(line.Warning, 'warns', 'warn')
  if (line.Maintenance) return of(line.Maintenance, 'is in maintenance', 'are in maintenance')
  return what ? many(line.Instances, what) : count(line.Instances)
}

/** For `skyline`. @param {Line} line */
export const sky = line => ({
  critical: line.Critical ?? 0, warning: line.Warning ?? 0, maintenance: line.Maintenance ?? 0, all: line.Instances,
})

/**
 * Those of the services that do not pass, mostly a few of thousands.
 * @type {(overview: any) => Line[]}
 */
export const troubled = once(overview => overview.Services.filter(line => line.Critical || line.Warning || line.Maintenance))

/** All services, and the names that only have routing. @type {(overview: any) => Line[]} */
export const allLines = once(overview => overview.Virtual ? [...overview.Services, ...overview.Virtual] : overview.Services)
const byName = once(overview => new Map(allLines(overview).map(line => [line.Name, line])))
/** The same by their names. @returns {Map<string, Line>} */
export const linesOf = overview => overview ? byName(overview) : new Map()

/** Works once for each answer, because the page is drawn again and again. @template T @param {(answer: any) => T} work @returns {(answer: any) => T} */
function once(work) {
  const done = new WeakMap()
  return answer => {
    if (!done.has(answer)) done.set(answer, work(answer))
    return done.get(answer)
  }
}

/**
 * What fails or warns by itself. An instance that only fails because of its node stands under the node.
 * @returns {Cause[]} those that fail first; the same ones for the same answer
 */
export const causes = once(findCauses)

/** @returns {Cause[]} */
function findCauses(overview) {
  /** @type {any[]} */
  const failing = troubled(overview).filter(line => (line.Critical ?? 0) + (line.Warning ?? 0) > (line.ByNode ?? 0))
  const named = new Set([...overview.Nodes.flatMap(node => node.Services), ...failing.flatMap(line => line.CalledBy)])
  /** @type {Map<string, Line>} */
  const lines = new Map(named.size ? overview.Services.filter(line => named.has(line.Name)).map(line => [line.Name, line]) : [])
  const nodes = overview.Nodes.filter(node => node.Status !== 'maintenance').map(node => ({
    kind: 'node', name: node.Name, state: node.Status, says: node.Says, more: node.SaysMore,
    words: node.Says.some(saying => saying.Check === 'Serf Health Status' && saying.Status === 'critical')
      ? 'The node does not respond' : `The node ${node.Status === 'critical' ? 'fails' : 'warns'}`,
    hits: node.Services.map(name => lines.get(name)).filter(Boolean),
  }))
  const services = failing.map(line => ({
    kind: 'service', name: line.Name, state: stateOf(line), says: line.Says, more: line.SaysMore, line,
    words: words(line, 'instance'), hits: line.CalledBy.map(name => lines.get(name)).filter(Boolean),
  }))
  return [...nodes, ...services].sort((a, b) => worst.indexOf(b.state) - worst.indexOf(a.state))
}

/**
 * The headline: what fails, or else what warns.
 * @param {Cause[]} all
 * @param {boolean} isPartial the caller may not see everything
 */
export function headline(all, isPartial) {
  const failing = all.filter(cause => cause.state === 'critical')
  const named = failing.length ? failing : all
  if (!named.length) return isPartial ? 'All that you may see is well' : 'All is well'
  const shown = named.slice(0, named.length > 4 ? 3 : 4).map(cause => cause.kind === 'node' ? `the node ${cause.name}` : cause.name)
  const text = list(named.length > shown.length ? [...shown, `${count(named.length - shown.length)} more`] : shown)
  const verb = failing.length ? named.length > 1 ? 'are failing' : 'is failing' : named.length > 1 ? 'warn' : 'warns'
  return `${named[0].kind === 'node' ? `T${text.slice(1)}` : text} ${verb}`
}

/** The worst state of the checks, as on the servers. Maintenance explains all others. */
export const stateOfChecks = checks => checks.map(stateOfCheck)
  .reduce((one, other) => worst.indexOf(one) > worst.indexOf(other) ? one : other, 'passing')

const stateOfCheck = check =>
  check.CheckID === '_node_maintenance' || check.CheckID.startsWith('_service_maintenance:') ? 'maintenance' : check.Status

/** Equal outputs once, the worst first. @returns {Saying[]} */
export function says(checks) {
  const found = new Map()
  for (const check of checks.filter(check => check.Status !== 'passing')) {
    const key = JSON.stringify([check.Name, check.Status, check.Output])
    const known = found.get(key)
    if (known) known.Count += 1
    else found.set(key, { Check: check.Name, Status: stateOfCheck(check), Output: check.Output, Count: 1 })
  }
  return [...found.values()].sort((a, b) => worst.indexOf(b.Status) - worst.indexOf(a.Status) || b.Count - a.Count)
}
