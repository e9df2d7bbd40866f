// Services: one line each, those that fail first.

import { get } from './api.js'
import { h, list, many, routed, skyline } from './dom.js'
import { allLines, sky, stateOf, words } from './health.js'
import { beside, hidden } from './now.js'
import { hasPast, past } from './lasthour.js'
import { toService } from './places.js'
import { marked, rows } from './rows.js'
import { age, since } from './since.js'
import { amount, hasMetrics, percent, requests } from './traffic.js'

const byName = (a, b) => a.Name < b.Name ? -1 : a.Name > b.Name ? 1 : 0
const rank = line => line.Critical ? 0 : line.Warning ? 1 : line.Maintenance ? 2 : 3

export function open(main, signal) {
  const places = atNodes(signal, () => draw.again())
  /** Requests per second to each service, and how many of them fail. @type {Map<string, [number, number]>} */
  let rates = new Map()
  let problem = ''
  /** @type {any[]} */
  let lines = []
  const rate = line => rates.get(line.Name)?.[0] ?? 0
  const share = line => (rates.get(line.Name)?.[1] ?? 0) / (rate(line) || 1)
  const draw = rows(main, signal, {
    title: 'Services', search: 'Name, tag:shop or node:eu-1', hint: 'Tags are searched by tag:name, nodes by node:name or an address.',
    empty: ['No service yet. Register one with ', h('code', {}, 'serai services register web.json'), '.'],
    hidden,
    orders: {
      Status: (a, b) => rank(a) - rank(b) || byName(a, b),
      Name: byName,
      Instances: (a, b) => b.Instances - a.Instances || byName(a, b),
      ...hasMetrics && { Requests: (a, b) => rate(b) - rate(a) || byName(a, b), Failing: (a, b) => share(b) - share(a) || byName(a, b) },
    },
    columns: [
      { text: 'Health', order: 'Status' }, { text: 'Service', order: 'Name' }, { text: 'Instances', order: 'Instances' },
      { text: 'Since', kind: 'most' }, { text: 'Last hour', kind: 'wide' },
      ...hasMetrics ? [{ text: 'Requests/s', order: 'Requests', kind: 'num wide' }, { text: 'Failing', order: 'Failing', kind: 'num wide' }] : [],
      { text: 'Tags', kind: 'wide' },
    ],
    stateOf, fits: term => fits(term, places.named), ask: places.ask, note: () => problem && `. No traffic: ${problem}`,
    row: (line, place, word) => row(line, place, word, hasMetrics && [rate(line) ? amount(rate(line)) : '', percent(share(line))]),
    beside: line => {
      const state = stateOf(line), callers = new Set(line.CalledBy ?? [])
      return beside({
        kind: 'service', name: line.Name, state, says: line.Says ?? [], more: line.SaysMore ?? 0, since: since(`service ${line.Name}`),
        instances: line.Instances, words: !line.Instances ? 'No instance of its own' : state === 'passing' ? `${many(line.Instances, 'instance')} pass${line.Instances === 1 ? 'es' : ''}` : words(line, 'instance'),
        hits: callers.size ? lines.filter(other => callers.has(other.Name)) : [],
      }, line.Routing && h('div', { key: 'Routing' }, h('h3', {}, 'Routing'), h('p', {}, list(line.Routing))),
      line.Tags && h('div', { key: 'Tags' }, h('h3', {}, 'Tags'), h('p', {}, line.Tags.join(', '))))
    },
  })
  requests(signal, (found, why) => {
    const isFirst = !rates.size
    rates = found ?? rates
    problem = why
    draw.again(isFirst ? ['Requests', 'Failing'] : [])
  })
  return {
    title: 'Services',
    draw({ overview, isPartial }) {
      if (!overview) return
      lines = allLines(overview)
      draw(lines, isPartial)
    },
  }
}

/** Which instances a term means that names a node or an address, in the servers' language. "" if it names something else. */
function filterOf(term) {
  // No name of a node and no address has other letters.
  const safe = text => text.replace(/[^\w.:-]/g, '').replace(/\./g, '[.]')
  if (/^node:./.test(term)) return `Node matches "(?i)${safe(term.slice(5))}"`
  const isAddress = /^\d+\.[\d.]*$/.test(term) || /^[\da-f]*:[\da-f]*:[\da-f:.]*$/.test(term)
  return isAddress ? `Address matches "(?i)^${safe(term)}" or ServiceAddress matches "(?i)^${safe(term)}"` : ''
}

/** @param {string} term @param {(filter: string) => Set<string>} named @returns {(line: any) => boolean} */
function fits(term, named) {
  const filter = filterOf(term)
  if (filter) {
    const names = named(filter)
    return line => names.has(line.Name)
  }
  const [kind, text] = term.includes(':') ? [term.slice(0, term.indexOf(':')), term.slice(term.indexOf(':') + 1)] : ['', term]
  if (kind === 'tag') return line => (line.Tags ?? []).some(tag => tag.toLowerCase().startsWith(text))
  if (kind === 'status') return line => stateOf(line).startsWith(text)
  if (kind === 'kind') return line => (line.Kind ?? '').startsWith(text)
  if (kind === 'routing') return line => (line.Routing ?? []).some(word => word.startsWith(text))
  if (kind === 'node') return () => true
  return line => line.Name.toLowerCase().includes(term)
}

/** How long an answer counts, in ms, and how long the next letter is waited for. */
const valid = 30_000, pause = 300

/**
 * The services on nodes, and at addresses. Only the servers know them.
 * @param {AbortSignal} signal @param {() => void} changed
 */
function atNodes(signal, changed) {
  /** @type {Map<string, {names: Set<string>, at: number}>} */
  const known = new Map()
  const underWay = new Set()
  let timer = 0

  async function ask(filter) {
    if (underWay.has(filter) || signal.aborted) return
    underWay.add(filter)
    let names = []
    try {
      names = Object.keys((await get(`catalog/services?filter=${encodeURIComponent(filter)}`, signal)).value)
    } catch { /* It is asked again. */ }
    underWay.delete(filter)
    known.set(filter, { names: new Set(names), at: Date.now() })
    changed()
  }

  return {
    named: filter => known.get(filter)?.names ?? new Set(),
    /** @param {string[]} terms @returns {boolean} true until the first answer is there */
    ask(terms) {
      clearTimeout(timer)
      const filters = terms.map(filterOf).filter(Boolean)
      const old = filters.filter(filter => Date.now() - (known.get(filter)?.at ?? 0) > valid)
      if (old.length) timer = setTimeout(() => { for (const filter of old) ask(filter) }, pause)
      return filters.some(filter => !known.has(filter))
    },
  }
}

function row(line, place, word, traffic) {
  const state = stateOf(line)
  const from = since(`service ${line.Name}`)
  return h('tr', { 'data-state': state, 'aria-rowindex': place },
    h('td', {}, line.Instances > 0 && skyline(sky(line))),
    h('td', { title: line.Name, class: line.Routing && 'marked' }, h('a', { href: toService(line.Name) }, marked(line.Name, word)), routed(line)),
    h('td', {}, !line.Instances ? h('span', { class: 'dim' }, 'none') : state === 'passing' ? words(line) : h('b', { class: state }, words(line))),
    h('td', { class: 'most' }, state !== 'passing' && from?.isExact && age(from.at)),
    h('td', { class: 'wide hours' }, (state !== 'passing' || hasPast(`service ${line.Name}`)) && past({ kind: 'service', name: line.Name, state, since: from, instances: line.Instances })?.line),
    traffic && traffic.map(text => h('td', { class: 'num wide' }, text)),
    h('td', { class: 'wide' }, [...line.Kind?.endsWith('-gateway') ? [line.Kind.replace('-', ' ')] : [], ...line.Routing ?? []].map(word => h('span', { class: 'tag own' }, word)),
      (line.Tags ?? []).map(tag => h('span', { class: 'tag' }, tag))))
}
