// Now: what is wrong, since when, and who is hit by it.

import { follow, followJournal } from './api.js'
import { diagnosis, examine, findings, hasLooked, stir } from './doctor.js'
import { count, h, list, many, patch, sign, skyline } from './dom.js'
import { headline, sky, stateOf, troubled, words } from './health.js'
import { folded } from './history.js'
import { axis, birth, past, prior, roots } from './lasthour.js'
import { to, toNode, toService } from './places.js'
import { age, clock, complete, seen } from './since.js'

const most = 100

/** What a caller sends to a service, in words. */
let told = (source, destination) => ''

export function open(main, signal) {
  /** The last day, which is only shown while all is well. @type {((nodes: number) => any)|undefined} */
  let day
  let isAsked = false
  /** Begins when somebody is hit. */
  let counting
  /** What the record of calls says, what draws its failures, and the last changes of intentions and config entries. */
  let calls, drawCalls, loading, settings = []
  const redraw = () => { if (!signal.aborted && page.state) page.draw(page.state) }
  async function askDay() {
    isAsked = true
    const { calm } = await import('./lastday.js')
    if (!signal.aborted) day = calm(signal, redraw)
  }
  examine(signal, redraw)
  follow('connect/calls?failing', value => {
    if (calls && calls.Failing.length !== value.Failing.length) stir()
    calls = value
    if (calls.Failing.length) loading ??= import('./calls.js').then(({ failures }) => { drawCalls = failures(signal, redraw); redraw() }, () => { loading = null })
    redraw()
  }, signal, () => {}, 10, 10)
  followJournal('kind=intention,config&since=1h', 10, rows => { settings = rows; redraw() }, signal)
  const page = {
    title: 'Now',
    /** What was drawn last. @type {any} */
    state: null,
    draw(state) {
      const { overview, isPartial } = this.state = state
      // Without servers, only the doctor may have an answer.
      if (!overview) return findings().length && patch(main, h('div', { class: 'now alone' }, h('header', { class: 'title' }, h('h1', {}, trouble())), diagnosis()))
      const all = roots(overview)
      // The latest failure first. `sort` keeps what fails before what warns.
      all.sort((a, b) => (a.state === 'critical' ? 0 : 1) - (b.state === 'critical' ? 0 : 1) || +(b.since?.at ?? 0) - +(a.since?.at ?? 0))
      const isHidden = isPartial && !overview.ServiceCount
      const failing = all.filter(cause => cause.state === 'critical').length, lost = calls?.Failing ?? []
      const text = lost.length && !failing ? called(lost) : !all.length && findings().length ? trouble() : isHidden ? 'Nothing that you may see'
        : all.length || calls && (isPartial || hasLooked()) ? headline(all, isPartial) : 'All checks pass'
      this.title = failing ? `${count(failing)} failing` : text
      this.heard = text
      // With many causes, all but the first are one line each.
      const isLong = all.length > 20
      if (all.some(cause => cause.hits.length)) counting ??= import('./traffic.js').then(({ pairs }) => pairs(signal, known => {
        told = known
        this.draw(this.state)
      }), () => { counting = null })
      const isCalm = !all.length && !lost.length && overview.ServiceCount > 0
      if (isCalm && !isAsked) askDay().catch(() => { isAsked = false })
      // A warning about the cluster must not push a failing service out of sight.
      const isUrgent = findings().some(one => !all.length && !lost.length || one.Severity === 'critical')
      const events = [...seen.slice(0, 30), ...settings.map(row => ({ row, at: new Date(row.Time) })).filter(one => one.at >= complete)]
      patch(main, h('div', { class: events.length ? 'now' : 'now alone' },
        h('header', { class: 'title' }, h('div', {}, h('h1', {}, text), h('p', {}, isHidden ? hidden : rest(overview, all)))),
        isUrgent && diagnosis(),
        h('div', { key: 'causes' }, all.length > 0 && axis(),
          all.slice(0, most).map((cause, place) => article(cause, !isLong || place < 3)),
          drawCalls?.(lost),
          all.length > 0 && recovered(all).map(again),
          all.length > most && h('p', {}, `${count(all.length - most)} more are on the page `, h('a', { href: to('services') }, 'Services'), '.'),
          isCalm && day?.(overview.NodeCount), !isUrgent && diagnosis()),
        events.length > 0 && log(events)))
    },
  }
  return page
}

const trouble = () => `The cluster has ${findings().length === 1 ? 'a problem' : many(findings().length, 'problem')}`

/** "Calls to db are failing" */
function called(failing) {
  const names = [...new Set(failing.map(one => one.Destination))]
  return `Calls to ${names.length > 4 ? many(names.length, 'service') : list(names)} are failing`
}

/** What has failed stays for a while, so that nobody looks for it. */
const stay = 600_000

/** @param {{kind: string, name: string}[]} all what fails */
function recovered(all) {
  const known = new Set(all.map(cause => `${cause.kind} ${cause.name}`))
  return seen.filter(change => {
    const isLast = !known.has(change.name)
    known.add(change.name)
    return isLast && change.to === 'passing' && Date.now() - +change.at < stay
  }).slice(0, 10)
}

function again({ name: key, at }) {
  const [kind, name] = [key.slice(0, key.indexOf(' ')), key.slice(key.indexOf(' ') + 1)]
  return h('article', { class: 'again', key: `again ${key}` }, sign('passing'),
    h('p', {}, h('a', { href: kind === 'service' ? toService(name) : toNode(name) }, name), ` is healthy again since ${clock(at).slice(0, 5)}`))
}

/** Instead of an empty list, when rights hide it. */
export const hidden = 'Services need a token with the permissions service:read and node:read.'

function rest(overview, all) {
  const services = overview.ServiceCount, nodes = overview.NodeCount
  if (!services) return ['No service yet. Register one with ', h('code', {}, 'serai services register web.json'), '.']
  const away = troubled(overview).filter(line => stateOf(line) === 'maintenance').length
  const aside = away ? ` ${many(away, 'service')} ${away === 1 ? 'is' : 'are'} in maintenance.` : ''
  if (!all.length) return `${many(services - away, 'service')} on ${many(nodes, 'node')} pass every check.${aside}`
  const warning = all.filter(cause => cause.state === 'warning').length
  const failing = all.length - warning
  const well = services - troubled(overview).length
  const also = failing && warning ? `${many(warning, 'other')} ${warning === 1 ? 'warns' : 'warn'}. ` : ''
  return `${also}${count(well)} of ${many(services, 'service')} pass every check.${aside}`
}

function article(cause, isOpen) {
  const hour = past(cause), changes = isOpen ? prior(cause) : []
  const name = cause.kind === 'service' ? h('a', { href: toService(cause.name) }, cause.name) : h('a', { href: toNode(cause.name) }, cause.name)
  return h('article', { class: 'fail', key: `${cause.kind} ${cause.name}` },
    sign(cause.state),
    h('div', {}, h('h2', {}, name), h('p', {}, cause.words, hour && hour.times > 1 && `, failed ${count(hour.times)} times within the hour`)),
    time(cause.since),
    hour ? hour.line : cause.line && skyline(sky(cause.line)),
    isOpen && h('dl', { class: 'facts' },
      cause.says.length > 0 && [h('dt', {}, 'Check output'), h('dd', {}, outputs(cause.says, cause.more))],
      cause.hits.length > 0 && [h('dt', {}, 'Affected callers'), h('dd', {}, hits(cause))],
      changes.length > 0 && [h('dt', {}, 'Prior changes'), h('dd', {}, h('ul', { class: 'prior' }, changes))]))
}

/**
 * The same beside a list, about any service or node.
 * @param {import('./health.js').Cause} cause @param {...any} more what else there is to tell
 */
export function beside(cause, ...more) {
  const { kind, name, state, since } = cause
  const hour = past(cause), changes = prior(cause), born = birth(cause)
  const part = (title, what) => h('div', { key: title }, h('h3', {}, title), what)
  return [
    h('div', { key: 'name' }, h('h2', {}, name), h('p', { class: state !== 'passing' && state }, cause.words, since && ` since ${since.isExact ? clock(since.at) : `before ${clock(since.at).slice(0, 5)}`}`)),
    cause.says.length > 0 && h('div', { key: 'says' }, outputs(cause.says, cause.more)),
    hour && part('Last hour', [hour.line, born && h('p', { class: 'under' }, `Registered at ${clock(new Date(born))}.`)]),
    cause.hits.length > 0 && part('Affected callers', hits(cause)),
    changes.length > 0 && part('Prior changes', h('ul', { class: 'prior' }, changes)),
    more,
    h('p', { key: 'open' }, h('a', { href: kind === 'service' ? toService(name) : toNode(name) }, `Open the page of the ${kind}`)),
  ]
}

/** Since when: exactly, or the time before which it was so already. */
export const time = since => h('p', { class: 'since', title: since?.isExact && since.at.toISOString() }, !since ? '' : since.isExact
  ? [h('b', {}, age(since.at)), `since ${clock(since.at)}`] : `since before ${clock(since.at).slice(0, 5)}`)

/** The checks' own words. @param {import('./health.js').Saying[]} says @param {number} more */
export const outputs = (says, more) => [
  says.map(saying => h('div', { class: 'saying' },
    h('p', { class: 'dim small' }, saying.Check, saying.Count > 1 && `, ${count(saying.Count)} times`),
    h('pre', { class: 'out' }, shortened(saying.Output) || 'no output'))),
  more > 0 && h('p', { class: 'dim small' }, `${many(more, 'more check')} ${more === 1 ? 'says' : 'say'} something else.`),
]

function shortened(output) {
  const lines = output.trimEnd().split('\n')
  return lines.length > 12 ? [...lines.slice(0, 12), `… ${many(lines.length - 12, 'more line')}`].join('\n') : lines.join('\n')
}

const hits = ({ hits: lines, kind, name }) => h('ul', { class: 'hits' }, lines.slice(0, 10).map(line => h('li', {},
  h('span', {}, sign(stateOf(line)), ' ', h('a', { class: 'name', href: toService(line.Name) }, line.Name)),
  stateOf(line) === 'passing' ? h('span', { class: 'dim' }, 'its checks pass') : h('span', {}, words(line, 'instance'), line.Says?.[0] && h('span', { class: 'dim' }, `: ${line.Says[0].Output.trim().split('\n')[0].slice(0, 120) || line.Says[0].Check}`)),
  kind === 'service' && told(line.Name, name) && h('span', { class: 'dim' }, told(line.Name, name)))),
  lines.length > 10 && h('li', {}, h('span', { class: 'dim' }, `${count(lines.length - 10)} more`)))

const became = { critical: 'fails', warning: 'warns', maintenance: 'is in maintenance', passing: 'is healthy again' }

/** @param {any[]} events changes of health, and rows of the journal */
const log = events => h('aside', { 'aria-labelledby': 'log' },
  h('header', {}, h('h2', { id: 'log' }, `Since ${clock(complete).slice(0, 5)}`)),
  h('ol', { class: 'log' }, events.sort((a, b) => b.at - a.at).slice(0, 30).map(change => {
    const at = h('time', { datetime: change.at.toISOString() }, clock(change.at).slice(0, 5))
    if (change.row) return h('li', { key: change.row.ID }, at, h('span'), h('span', {}, folded([change.row])))
    const [kind, ...rest] = change.name.split(' ')
    const name = rest.join(' ')
    return h('li', { key: `${+change.at} ${change.name}` }, at, sign(change.to),
      h('span', {}, kind === 'service' ? h('a', { href: toService(name) }, name) : h('a', { href: toNode(name) }, name), ` ${became[change.to]}`))
  })))
