// One node: whether it answers, what fails on it, its services, and how it is registered.

import { follow, followJournal, get } from './api.js'
import { count, h, many, patch, routed, sign } from './dom.js'
import { linesOf, says, stateOfChecks } from './health.js'
import { changes, moment } from './history.js'
import { outputs } from './now.js'
import { toNode, toService } from './places.js'
import { age, clock, since } from './since.js'

const worst = ['critical', 'warning', 'maintenance', 'passing']

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 * @param {{name?: string, section?: string}} place
 */
export function open(main, signal, { name = '', section }) {
  /** Null if there is no such node. */
  let node, refusal, sessions = [], journal, trips, isPlaced = false, overview
  const page = { title: name, heard: '', draw(state) { overview = state.overview; draw() } }
  const path = encodeURIComponent(name)

  watch()
  function watch() {
    follow(`internal/ui/node/${path}`, value => {
      node = value
      refusal = undefined
      draw()
      return stateOfChecks(value.Checks) === 'passing' ? 60 : 5
    }, signal, error => {
      if (error.status !== 404) refusal = error
      else { node = null; setTimeout(() => { if (!signal.aborted) watch() }, 3000) }
      draw()
    })
  }
  follow(`session/node/${path}`, value => { sessions = value; draw() }, signal, () => {}, 10)
  followJournal(`node=${path}`, 50, value => { journal = value; draw() }, signal)
  get('coordinate/nodes', signal).then(({ value }) => { trips = tripsFrom(name, value); draw() }, () => {})

  function draw() {
    if (signal.aborted) return
    if (refusal) return patch(main, title(refusal.message || 'The servers refused the request.'))
    if (node === undefined) return
    if (node === null) return patch(main, missing())
    const own = node.Checks.filter(check => !check.ServiceID)
    const state = stateOfChecks(own)
    const services = instances(node)
    const failing = services.filter(one => one.state === 'critical' || one.state === 'warning')
    const isLost = own.some(check => check.CheckID === 'serfHealth' && check.Status === 'critical')
    const text = isLost ? 'Its agent does not respond' : state === 'critical' ? 'It fails' : state === 'warning' ? 'It warns' : state === 'maintenance' ? 'It is in maintenance'
      : failing.length ? `${count(failing.length)} of ${many(services.length, 'service')} ${failing.length === 1 ? 'does' : 'do'} not pass` : 'All its checks pass'
    const from = state === 'passing' ? undefined : since(`node ${name}`)
    page.title = text === 'All its checks pass' ? name : `${name} · ${text}`
    page.heard = `${name}: ${text}`
    patch(main, h('div', { class: 'service' },
      title([h('span', { class: state === 'passing' && failing.length ? failing[0].state : state }, text),
        from && (from.isExact ? ` since ${clock(from.at)}, ${age(from.at)}` : ` since before ${clock(from.at).slice(0, 5)}`), '.']),
      h('div', { class: 'col' }, state === 'passing' ? [servicesSection(services), checksSection(own)] : [checksSection(own), servicesSection(services)]),
      h('div', { class: 'col' }, changes(journal, name)), h('div', { class: 'col' }, locksSection(), aboutSection())))
    if (isPlaced) return
    isPlaced = true
    const target = { 'health-checks': 'checks', 'service-instances': 'services', 'round-trip-time': 'about', 'lock-sessions': 'locks', metadata: 'about' }[section ?? '']
    if (target) document.getElementById(target)?.scrollIntoView()
  }

  const title = about => h('header', { class: 'title' }, h('div', {}, h('h1', {}, name), h('p', {}, about)))

  function missing() {
    page.title = `${name} is not there`
    const gone = journal?.find(row => row.Kind === 'node' && row.Action === 'deleted')
    const parts = name.toLowerCase().split(/[^a-z0-9]/).filter(part => part.length > 2)
    const alike = (overview?.Nodes ?? []).map(one => one.Name).filter(other => parts.some(part => other.toLowerCase().includes(part))).slice(0, 10)
    return [title([gone ? `It was deregistered at ${moment(new Date(gone.Time))}. ` : 'No node has this name, or your token may not see it. ',
      h('a', { href: toNode('').replace(/\/$/, '') }, 'All nodes')]),
      alike.length > 0 && h('section', {}, h('h2', {}, 'Failing nodes with similar names'), h('ul', {}, alike.map(other => h('li', {}, h('a', { href: toNode(other) }, other))))),
      changes(journal, name)]
  }

  /** The checks' own words. */
  const words = checks => {
    const texts = says(checks)
    return outputs(texts.slice(0, 5), texts.slice(5).reduce((sum, one) => sum + one.Count, 0))
  }

  function servicesSection(services) {
    return h('section', { 'aria-labelledby': 'services', key: 'services' }, h('header', {}, h('h2', { id: 'services' }, 'Services')),
      words(services.flatMap(one => one.bad)),
      !services.length ? h('p', { class: 'dim' }, 'No service is registered on it.')
      : h('table', { class: 'lined' }, h('thead', {}, h('tr', {}, h('th', { class: 'state', scope: 'col' }, h('span', { class: 'hidden' }, 'Health')),
        h('th', { scope: 'col' }, 'Service'), h('th', { class: 'num', scope: 'col' }, 'Port'), h('th', { scope: 'col' }, 'Checks'))),
        h('tbody', {}, services.map(one => h('tr', { key: one.id },
          h('td', {}, sign(one.state)), h('td', { class: 'cut' }, h('div', {}, h('a', { href: toService(one.name), title: one.name }, one.name), routed(linesOf(overview).get(one.name))),
            one.id !== one.name && h('small', { class: 'dim', title: one.id }, one.id)),
          h('td', { class: 'num' }, one.port || ''),
          h('td', {}, one.bad.length ? h('span', { title: names(one.bad) }, names(one.bad))
            : h('span', { class: 'dim' }, one.state !== 'passing' ? one.state === 'maintenance' ? 'node in maintenance' : 'fails with the node' : one.checks ? one.checks === 1 ? 'passes' : `${many(one.checks, 'check')} pass` : 'none')))))))
  }

  function checksSection(own) {
    return own.length > 0 && h('section', { 'aria-labelledby': 'checks', key: 'checks' }, h('header', {}, h('h2', { id: 'checks' }, 'Checks of the node itself')),
      words(own),
      h('table', {}, h('tbody', {}, own.map(check => h('tr', { key: check.CheckID },
        h('td', { class: 'sign-only' }, sign(stateOfChecks([check]))),
        h('td', {}, check.CheckID !== 'serfHealth' ? check.Name || check.CheckID : check.Status === 'passing' ? 'Its agent responds' : 'Its agent does not respond'),
        h('td', { class: 'dim wide' }, check.CheckID !== 'serfHealth' && check.Status === 'passing' && check.Output.split('\n')[0].slice(0, 120)))))))
  }

  function locksSection() {
    return sessions.length > 0 && h('section', { 'aria-labelledby': 'locks', key: 'locks' }, h('header', {}, h('h2', { id: 'locks' }, 'Sessions that can hold locks')),
      h('table', {}, h('tbody', {}, sessions.slice(0, 50).map(session => h('tr', { key: session.ID }, h('td', {}, session.Name || h('code', {}, session.ID)),
        h('td', {}, session.TTL ? `expires ${session.TTL} after its last renewal` : 'ends with its checks'))))))
  }

  function aboutSection() {
    const fact = (term, what) => what && h('div', { key: term }, h('dt', {}, term), h('dd', {}, what))
    const tagged = Object.entries(node.TaggedAddresses ?? {}).filter(([, address]) => address !== node.Address)
    return h('section', { 'aria-labelledby': 'about', key: 'about' }, h('header', {}, h('h2', { id: 'about' }, 'Registered with')),
      h('dl', { class: 'about' }, fact('Address', h('code', {}, node.Address)), fact('ID', node.ID && h('code', {}, node.ID)),
        tagged.map(([tag, address]) => fact(tag, h('code', {}, address))),
        Object.entries(node.Meta ?? {}).filter(([, value]) => value !== '').map(([key, value]) => fact(key, value)),
        trips && fact('Round trip', `${trips.median} to half of ${many(trips.count, 'node')}, ${trips.longest} to ${trips.farthest}`)))
  }
  return page
}

const names = checks => checks.map(check => check.Name || check.CheckID).join(', ')

/** The worst service first. The checks of a sidecar count for its service. */
function instances({ Services, Checks }) {
  const behind = service => service.Kind === 'connect-proxy'
    ? Services.find(other => other.ID === service.Proxy?.DestinationServiceID)
      ?? Services.find(other => !other.Kind && other.Service === service.Proxy?.DestinationServiceName) ?? service : service
  return Services.filter(service => behind(service) === service).map(service => {
    const ids = new Set(Services.filter(other => behind(other) === service).map(other => other.ID))
    const checks = Checks.filter(check => ids.has(check.ServiceID))
    const bad = checks.filter(check => check.Status !== 'passing')
    return { id: service.ID, name: service.Service, port: service.Port, state: stateOfChecks([...checks, ...Checks.filter(check => !check.ServiceID)]), bad, checks: checks.length }
  }).sort((a, b) => worst.indexOf(a.state) - worst.indexOf(b.state) || (a.name < b.name ? -1 : 1))
}

/** Estimated times to all other nodes and back, from network coordinates. */
function tripsFrom(name, rows) {
  const own = rows.find(row => row.Node === name)
  const others = rows.filter(row => row.Node !== name)
  if (!own || !others.length) return undefined
  const time = ({ Coord: to }) => {
    const from = own.Coord
    const raw = Math.hypot(...from.Vec.map((part, place) => part - to.Vec[place])) + from.Height + to.Height
    const adjusted = raw + from.Adjustment + to.Adjustment
    return adjusted > 0 ? adjusted : raw
  }
  const times = others.map(row => ({ node: row.Node, seconds: time(row) })).sort((a, b) => a.seconds - b.seconds)
  const text = seconds => `${(seconds * 1000).toFixed(seconds < 0.01 ? 1 : 0)} ms`
  return { count: others.length, median: text(times[Math.floor(times.length / 2)].seconds), longest: text(times.at(-1).seconds), farthest: times.at(-1).node }
}
