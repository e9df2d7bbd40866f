// Nodes: one line each, those that fail first.

import { follow, get } from './api.js'
import { h, patch, skyline } from './dom.js'
import { causes, says, words as wordsOf } from './health.js'
import { beside } from './now.js'
import { arrivals } from './lasthour.js'
import { toNode } from './places.js'
import { marked, rows } from './rows.js'
import { age, since } from './since.js'

/**
 * @typedef {{Name: string, Address: string, Status: string, Lost?: boolean, Instances: number, Critical?: number, Warning?: number,
 *   Maintenance?: number, Meta: Record<string, string>}} Line a node; `Status` is that of its own checks
 */

const byName = (a, b) => a.Name < b.Name ? -1 : a.Name > b.Name ? 1 : 0
/** Nodes that fail, then nodes with services that fail. */
const rank = line => ['critical', 'warning', 'maintenance', 'passing'].indexOf(line.Status) + (line.Status === 'passing' && !line.Critical && !line.Warning ? 1 : 0)
const zone = line => line.Meta.zone ?? line.Meta['availability-zone'] ?? line.Meta.region ?? ''
/** During a migration, the nodes of Consul tell only its version. */
const version = line => line.Meta['serai-version'] ?? (consul(line) && 'unknown')
const consul = line => line.Meta['consul-version'] ?? ''

export function open(main, signal) {
  /** @type {Line[]|undefined} */
  let lines
  let isPartial = false, refusal, overview
  const checks = checksOn(signal, () => draw.again())
  const draw = rows(main, signal, {
    title: 'Nodes', search: 'Name, address, or zone:eu-1', hint: 'Metadata is searched by key:value.',
    empty: 'No node yet.', hidden: 'Nodes need a token with the permission node:read.',
    orders: {
      Status: (a, b) => rank(a) - rank(b) || byName(a, b),
      Name: byName,
      Services: (a, b) => b.Instances - a.Instances || byName(a, b),
      Version: (a, b) => version(a).localeCompare(version(b), 'en', { numeric: true }) || byName(a, b),
      Zone: (a, b) => zone(a).localeCompare(zone(b), 'en', { numeric: true }) || byName(a, b),
    },
    columns: [
      { text: 'Health', order: 'Status' }, { text: 'Node', order: 'Name' }, { text: 'Services', order: 'Services' },
      { text: 'Since', kind: 'most' }, { text: 'Address', kind: 'wide' }, { text: 'Serai', order: 'Version', kind: 'wide' }, { text: 'As Consul', kind: 'wide' },
      { text: 'Zone', order: 'Zone', kind: 'wide' },
    ],
    stateOf: line => line.Status, fits: term => line => fits(line, term), row,
    beside: line => {
      // The overview only has nodes that fail themselves.
      const cause = overview && causes(overview).find(one => one.kind === 'node' && one.name === line.Name)
      const said = !cause && (line.Critical || line.Warning) ? checks(line, lines) : []
      return beside({
        kind: 'node', name: line.Name, state: line.Status, words: words(line, 'service'), says: said.slice(0, 5), more: said.length - Math.min(5, said.length), hits: [],
        ...cause && { says: cause.says, more: cause.more, hits: cause.hits }, since: since(`node ${line.Name}`),
      }, about(line))
    },
  })
  follow('health/nodes', (value, isFiltered) => {
    for (const line of value) line.Meta ??= {}
    if (lines !== value) arrivals('node', value)
    lines = value
    isPartial = isFiltered
    draw(lines, isPartial)
  }, signal, error => { refusal = error.message; patch(main, h('h1', {}, 'Nodes'), h('p', { class: 'dim' }, refusal)) })
  return {
    title: 'Nodes',
    draw(state) {
      overview = state.overview
      if (lines && !refusal) draw(lines, isPartial || state.isPartial)
    },
  }
}

/** What checks of services on a node say. Only its own page needs more. @param {AbortSignal} signal @param {() => void} changed */
function checksOn(signal, changed) {
  let name = '', seen, timer = 0
  /** @type {import('./health.js').Saying[]} */
  let found = []

  async function ask(wanted) {
    try {
      const { value } = await get(`internal/ui/node/${encodeURIComponent(wanted)}`, signal)
      if (wanted !== name) return
      found = says(value.Checks.map(check => ({ ...check, Name: check.ServiceName ? `${check.ServiceName}: ${check.Name}` : check.Name })))
      changed()
    } catch { /* It is asked again when something changes. */ }
  }

  /** @param {Line} line @param {any} lines a new array when something has changed */
  return (line, lines) => {
    if (line.Name !== name) found = []
    if (line.Name !== name || lines !== seen) {
      clearTimeout(timer)
      timer = setTimeout(ask, 200, line.Name)
    }
    name = line.Name
    seen = lines
    return found
  }
}

/** @param {Line} line @param {string} term */
function fits(line, term) {
  const place = term.indexOf(':')
  const [key, text] = [term.slice(0, place), term.slice(place + 1)]
  if (key === 'status') return line.Status.startsWith(text)
  if (key === 'version') return version(line).startsWith(text) || consul(line).startsWith(text)
  if (key === 'zone') return zone(line).toLowerCase().startsWith(text)
  const known = place > 0 ? Object.entries(line.Meta).find(([name]) => name.toLowerCase() === key) : undefined
  if (known) return known[1].toLowerCase().startsWith(text)
  return line.Name.toLowerCase().includes(term) || line.Address.includes(term)
}

/** The services on a node, the worst first, or the node itself if there are none. @param {Line} line */
const sky = line => {
  const all = line.Instances
  if (all) return { critical: line.Critical ?? 0, warning: line.Warning ?? 0, maintenance: line.Maintenance ?? 0, all }
  return { critical: 0, warning: 0, maintenance: 0, [line.Status]: 1, all: 1 }
}

/** "2 of 17 fail", or only the number of services when all is well. @param {Line} line @param {string} [what] */
function words(line, what) {
  const bad = (state, text) => h('b', { class: state }, text)
  if (line.Status === 'critical') return bad('critical', line.Lost ? 'lost' : 'fails')
  if (line.Status === 'maintenance') return 'maintenance'
  if (line.Status === 'warning' && !line.Critical) return bad('warning', 'warns')
  const text = wordsOf({ ...line, Maintenance: 0 }, what)
  return line.Critical ? bad('critical', text) : line.Warning ? bad('warning', text) : text
}

/** @param {Line} line */
const about = line => h('dl', { class: 'about', key: 'about' }, [['Address', line.Address], ...Object.entries(line.Meta)].slice(0, 20)
  .map(([term, value]) => value && h('div', { key: term }, h('dt', {}, term), h('dd', {}, value))))

/** @param {Line} line */
function row(line, place, word) {
  const from = line.Status === 'passing' ? undefined : since(`node ${line.Name}`)
  return h('tr', { 'data-state': line.Status, 'aria-rowindex': place },
    h('td', {}, skyline(sky(line))),
    h('td', { title: line.Name }, h('a', { href: toNode(line.Name) }, marked(line.Name, word))),
    h('td', {}, words(line)),
    h('td', { class: 'most' }, from?.isExact && age(from.at)),
    h('td', { class: 'wide mono', title: line.Address }, marked(line.Address, word)),
    h('td', { class: 'wide' }, version(line)),
    h('td', { class: 'wide dim' }, consul(line)),
    h('td', { class: 'wide', title: zone(line) }, zone(line)))
}
