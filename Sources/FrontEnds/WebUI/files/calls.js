// Calls: who has called whom, and what keeps failing. This script comes only when a page asks, because it is of no use without a server.

import { follow } from './api.js'
import { coverage, nameOf } from './cuts.js'
import { count, h, many, patch, sign } from './dom.js'
import { moment } from './history.js'
import { time } from './now.js'
import { sourceOf, to, toService } from './places.js'
import { carryOut } from './undo.js'

/** Rows of the table, and failures on Now. Who looks for others can search. */
const mostRows = 200, mostFailures = 20
const periods = new Map([['1h', 'Hour'], ['24h', 'Day'], ['30d', '30 days']])
const causes = {
  denied: 'denied by the intentions', refused: 'refused although allowed', 'no-instance': 'no healthy instance', unreachable: 'no connection',
  certificate: 'certificate refused', limit: 'at a limit', timeout: 'timed out', down: 'program down', error: 'error response',
}

const search = values => new URLSearchParams(Object.entries(values).filter(([, value]) => value)).toString()
const toCalls = values => `${to('calls')}?${search(values)}`.replace(/\?$/, '')
const toRule = pair => `${to('intentions')}?${search({ source: sourceOf(pair.Source, pair.SourcePeer), destination: pair.Destination })}`
/** A service in another cluster has no page here. @param {any} pair @param {'Source'|'Destination'} end */
const link = (pair, end) => nameOf(pair, end) === pair[end] ? h('a', { href: toService(pair[end]) }, pair[end]) : nameOf(pair, end)
const keyOf = pair => `${nameOf(pair, 'Source')} → ${nameOf(pair, 'Destination')}`

/** @param {HTMLElement} main @param {AbortSignal} signal */
export function open(main, signal) {
  const address = new URLSearchParams(location.search), source = address.get('source'), destination = address.get('destination')
  let since = periods.has(address.get('since')) ? address.get('since') : '24h'
  /** The last answer, and its pairs in the order of the page. */
  let answer, lines = [], refusal, asking = new AbortController(), later

  const query = h('input', {
    type: 'search', id: 'search', 'aria-label': 'Search calls', placeholder: 'Service or cause', autocomplete: 'off', spellcheck: 'false',
    oninput: () => { draw(); remember() },
  })
  query.value = address.get('filter') ?? ''
  const found = h('p', { role: 'status' }), chips = h('div', { class: 'chips', role: 'group', 'aria-label': 'Period' }), body = h('div', { class: 'record' })
  const title = `Calls${source ? ` from ${source}` : ''}${destination ? ` to ${destination}` : ''}`
  patch(main, h('header', { class: 'title' }, h('div', {}, h('h1', {}, title), found),
    h('form', { role: 'search', class: 'tools', onsubmit: event => event.preventDefault() }, chips, query)), body)
  signal.addEventListener('abort', () => asking.abort())
  inquire()

  function inquire() {
    asking.abort()
    asking = new AbortController()
    answer = refusal = undefined
    draw()
    follow(`connect/calls?${search({ since, source, destination })}`, value => {
      const failing = new Set(value.Failing.map(keyOf))
      answer = value
      lines = value.Pairs.map(pair => {
        const key = keyOf(pair), why = Object.entries(pair.Failures).sort((a, b) => b[1] - a[1]).map(([cause, number]) => `${causes[cause] ?? cause}: ${count(number)}`).join(', ')
        return { pair, key, why, text: `${key} ${why} ${pair.Denied ? 'denied' : ''}`.toLowerCase(), rank: failing.has(key) ? 2 : Math.sign(pair.Failed + pair.Denied) }
      }).sort((a, b) => b.rank - a.rank)
      draw()
      // 10,000 pairs are 3 MB.
      return lines.length > 1000 ? 60 : 15
    }, asking.signal, error => { refusal = error; draw() }, 15)
  }

  /** Writes into the address what is searched and chosen. */
  function remember() {
    clearTimeout(later)
    later = setTimeout(() => signal.aborted || history.replaceState(history.state, '', toCalls({ source, destination, since: since !== '24h' && since, filter: query.value })), 300)
  }

  const row = ({ pair, key, why, rank }) => h('tr', { key },
    h('td', {}, link(pair, 'Source')), h('td', {}, link(pair, 'Destination')),
    [count(pair.Open), count(pair.Calls), pair.Denied ? h('a', { class: 'more', href: toRule(pair) }, count(pair.Denied)) : '0', count(pair.Failed)].map(text => h('td', { class: 'num' }, text)),
    h('td', {}, rank === 2 && [sign('critical'), h('span', { class: 'critical' }, ' Failing now. ')], why),
    [pair.FirstSeen, pair.LastSeen].map(at => h('td', { class: 'num dim' }, h('time', { datetime: at, title: at }, moment(new Date(at))))))

  function draw() {
    patch(chips, [...periods].map(([value, text]) => h('button', {
      type: 'button', 'aria-pressed': String(value === since), onclick: () => { since = value; inquire(); remember() } }, text)))
    const terms = query.value.toLowerCase().split(/\s+/), name = source ?? destination
    const shown = answer ? lines.filter(line => terms.every(term => line.text.includes(term))) : []
    patch(found, refusal ? refusal.message : !answer ? 'Reading…' : !lines.length ? 'The record has none in this period.'
      : shown.length < lines.length ? `${count(shown.length)} of ${many(lines.length, 'pair')}` : `${many(lines.length, 'pair')}, those with failures first`)
    const head = (kind, ...texts) => texts.map(text => h('th', { class: kind, scope: 'col' }, text))
    patch(body,
      name && h('p', { class: 'sum', key: 'others' }, h('a', { href: toCalls({ [source ? 'destination' : 'source']: name, since }) }, `Calls ${source ? 'to' : 'from'} ${name}`),
        ' · ', h('a', { href: toCalls({ since }) }, 'All calls')),
      answer && h('p', { class: answer.Record.SilentCount || !answer.Record.Current ? 'note warning' : 'note', key: 'notes' }, coverage(answer)),
      shown.length > 0 && h('div', { class: 'scroll', key: 'table' }, h('table', {},
        h('thead', {}, h('tr', {}, head(null, 'From', 'To'), head('num', 'Open', 'Calls', 'Denied', 'Failed'), head(null, 'Causes'), head('num', 'First seen', 'Last seen'))),
        h('tbody', {}, shown.slice(0, mostRows).map(row)))),
      shown.length > mostRows && h('p', { class: 'under' }, `${count(shown.length - mostRows)} more: search for a service.`))
  }

  return { title, draw() {} }
}

/**
 * The calls that keep failing, for Now.
 * @param {AbortSignal} signal @param {() => void} redraw
 * @returns {(failing: any[]) => any} draws them
 */
export function failures(signal, redraw) {
  /** What came of the undo of a change, by its index. @type {Map<number, string>} */
  const results = new Map()
  let isBusy = false

  async function undo(Index) {
    if (isBusy) return
    isBusy = true
    results.set(Index, await carryOut({ Index }, signal))
    isBusy = false
    redraw()
  }

  const article = one => h('article', { class: 'fail', key: `calls ${keyOf(one)} ${one.Subset}` },
    sign('critical'),
    h('div', {}, h('h2', {}, h('a', { href: toCalls({ destination: one.Destination, since: '1h' }) }, keyOf(one), one.Subset && ` (subset ${one.Subset})`)),
      h('p', {}, `${one.Percent < 100 ? `${one.Percent} % of the` : 'All'} calls fail`)),
    time({ at: new Date(one.Since), isExact: true }),
    h('dl', { class: 'facts' },
      h('dt', {}, 'Cause'), h('dd', {}, one.Text, '. ', one.Cause === 'denied' && h('a', { href: toRule(one) }, 'See which intention decides')),
      one.Change && [h('dt', {}, 'Prior change'), h('dd', {},
        h('p', {}, `Before that, ${one.Change}. `, h('code', {}, `serai undo ${one.ChangeIndex}`), ' takes it back.'),
        h('div', { class: 'bar' }, h('button', { type: 'button', writes: true, onclick: () => undo(one.ChangeIndex) }, 'Undo…'),
          h('p', { role: 'status' }, results.get(one.ChangeIndex))))]))

  // The earliest failure is the likeliest cause of the others.
  return failing => [[...failing].sort((a, b) => Date.parse(a.Since) - Date.parse(b.Since)).slice(0, mostFailures).map(article),
    failing.length > mostFailures && h('p', { class: 'sum' }, `${count(failing.length - mostFailures)} more are on the page `, h('a', { href: toCalls({ since: '1h' }) }, 'Calls'), '.')]
}
