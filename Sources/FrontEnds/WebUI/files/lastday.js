// What Now shows while all is well: the last day, the last failure, and what runs out next.

import { followJournal, get } from './api.js'
import { mayRead } from './doctor.js'
import { h } from './dom.js'
import { moment } from './history.js'
import { absences } from './lasthour.js'
import { to, toNode, toService } from './places.js'
import { clock, span, starts } from './since.js'

const day = 86_400_000, most = 2000
const states = ['passing', 'warning', 'critical']
const tops = [10, 6, 0], kinds = ['p', 'w', 'c']

/** @typedef {{name: string, kind: string, from: number, to: number}} Failure */

/**
 * @param {AbortSignal} signal
 * @param {() => void} changed called when there is more to draw
 * @returns {(nodes: number) => any} draws it, for a cluster with so many nodes
 */
export function calm(signal, changed) {
  /** @type {any[]|undefined} */
  let rows
  /** Who may not see the servers sees the rest. */
  let cluster, roots

  followJournal('kind=check,node&since=24h', most, value => { rows = value; changed() }, signal)
  mayRead().then(may => may && get('operator/servers', signal).then(({ value }) => { cluster = value; changed() }, () => {}))
  get('connect/ca/roots', signal).then(({ value }) => { roots = value.Roots; changed() }, () => {})

  return nodes => {
    if (!rows) return null
    const now = Date.now()
    // A journal that is younger, or has more rows than were asked for, tells of a shorter time.
    const begin = rows.length === most ? Math.max(now - day, +new Date(rows[rows.length - 1].Time)) : now - day
    // Before its first node, there was no cluster.
    const [gap] = absences(rows.filter(row => row.Kind === 'node'), nodes), born = gap?.[0] === 0 ? Math.min(now, Math.max(begin, gap[1])) : begin
    const { parts, last } = past(rows, born, now)
    const next = soonest(cluster, roots)
    const fact = (term, ...what) => h('div', { key: term }, h('dt', {}, term), h('dd', {}, what))
    // What has just failed has its width, too.
    const least = 3
    const place = time => Math.round((time - begin) / (now - begin) * 1440)
    const ticks = [0, 1, 2, 3, 4].map(part => new Date(begin + part / 4 * (now - begin)))
    return h('section', { class: 'calm', 'aria-label': 'The last day', key: 'calm' },
      h('svg', { class: 'sky', viewBox: '0 0 1440 12', preserveAspectRatio: 'none', role: 'img',
        'aria-label': last ? 'When something failed or warned' : 'Nothing failed' },
      born > begin && h('path', { class: 'n', d: block(0, place(born), 11) }),
      parts.map(({ state, from, to }) => h('path', { class: kinds[state], d: block(Math.min(place(from), 1440 - least), Math.max(place(to), place(from) + least), tops[state]) }))),
      h('div', { class: 'hours', 'aria-hidden': 'true' }, ticks.map(at => h('span', {}, clock(at).slice(0, 5)))),
      h('dl', { class: 'ahead' },
        fact('Last failure', last ? [h('a', { class: 'name', href: last.kind === 'node' ? toNode(last.name) : toService(last.name) }, last.name),
          `, ${moment(new Date(last.from)).replace(/:\d\d$/, '')}, for ${span(last.to - last.from)}`] : 'none within this time'),
        next && fact('Next expiry', `${next.what}, in ${span(next.left * 1000)}`),
        cluster && fact('Servers', h('a', { href: to('cluster') }, `${cluster.Servers.filter(one => one.Healthy).length} of ${cluster.Servers.length} healthy`),
          `, ${cluster.FailureTolerance || 'none'} may be lost`)))
  }
}

const block = (from, to, top) => `M${from} ${top}H${to}V12H${from}z`

/**
 * The worst state of all checks at each time, and the last failure.
 * @param {any[]} rows of the journal, the latest first @param {number} begin @param {number} end
 */
function past(rows, begin, end) {
  /** The state of each check, and since when. @type {Map<string, {state: number, from: number, node: string}>} */
  const checks = new Map()
  const counts = [0, 0, 0]
  /** @type {Failure|undefined} */
  let last
  const worst = () => counts[2] ? 2 : counts[1] ? 1 : 0
  const set = (key, row, state, at) => {
    const before = checks.get(key)
    if (before) counts[before.state] -= 1
    counts[state] += 1
    checks.set(key, { state, from: before?.state === state ? before.from : at, node: row.Node })
    if (before?.state !== 2 || state === 2) return
    const name = row.Kind === 'check' && row.Service
    last = { kind: name ? 'service' : 'node', name: name ? name.replace(/-sidecar-proxy$/, '') : row.Node, from: before.from, to: at }
  }
  const timeOf = row => row.at ??= +new Date(row.Time)
  const keyOf = row => `${row.Kind} ${row.Node} ${row.Name}`
  const waits = starts(rows), ordered = rows.filter(row => !waits.has(row)).reverse()
  for (const row of ordered) {
    // What a check was before its first row, it was from the beginning.
    if (!checks.has(keyOf(row))) set(keyOf(row), row, row.Kind === 'check' ? Math.max(0, states.indexOf(row.Before)) : 0, begin)
  }
  const parts = [{ state: worst(), from: begin, to: end }]
  for (const row of ordered) {
    const at = Math.max(begin, timeOf(row))
    if (row.Kind === 'check') set(keyOf(row), row, Math.max(0, states.indexOf(row.After)), at)
    else if (row.Action === 'lost' || row.Action === 'found' || row.Action === 'deleted') set(keyOf(row), row, row.Action === 'lost' ? 2 : 0, at)
    const part = parts[parts.length - 1]
    if (part.state === worst()) continue
    part.to = at
    parts.push({ state: worst(), from: at, to: end })
  }
  return { parts, last }
}

/** The certificate that ends first. */
function soonest(cluster, roots) {
  const all = (cluster?.Servers ?? []).flatMap(({ Name, Figures }) => Figures ? [{ what: `Certificate of ${Name}`, left: Figures.CertificateSeconds }] : [])
  for (const root of roots ?? []) if (root.Active) all.push({ what: 'Mesh CA root', left: (+new Date(root.NotAfter) - Date.now()) / 1000 })
  return all.sort((a, b) => a.left - b.left)[0]
}
