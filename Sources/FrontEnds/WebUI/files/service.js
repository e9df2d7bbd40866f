// One service: its instances, what failing checks say, who may call it, and how it is registered.

import { follow, followJournal, get, token } from './api.js'
import { count, h, many, patch, sign } from './dom.js'
import { linesOf, says, stateOf, stateOfChecks, words } from './health.js'
import { changes, entriesOf, moment, past } from './history.js'
import { detail } from './instance.js'
import { answerOf, deciding, peerOf, withPeers } from './intentions.js'
import { outputs } from './now.js'
import { pastOf } from './lasthour.js'
import { datacenter, to, toInstance, toNode, toService } from './places.js'
import { routing } from './routing.js'
import { age, clock, since } from './since.js'
import { traffic } from './traffic.js'

const most = 50
const worst = ['critical', 'warning', 'maintenance', 'passing']

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 * @param {{name?: string, section?: string, instance?: {node: string, id: string}}} place
 */
export function open(main, signal, { name, section, instance: chosen }) {
  /** Parts of the page by the path of their request. */
  let rows, sidecars = [], rules, others, refusal, overview, journal, topology, certificates = [], isPlaced = false
  /** Made once for each answer and not for each letter of the search. @type {any[]|null} */
  let instances = null
  let word = '', isPartial = false
  const page = { title: name, draw(state) { ({ overview, isPartial } = state); draw() } }
  const path = encodeURIComponent(name)
  const around = traffic(signal, name, value => { topology = value; draw() }), ways = routing(signal, name, draw)

  follow(`health/service/${path}`, value => {
    if (rows !== value) instances = null
    rows = value
    refusal = undefined
    draw()
    return rows.some(row => stateOfChecks(row.Checks) !== 'passing') ? 5 : 60
  }, signal, error => { refusal = error; draw() })
  follow(`health/connect/${path}`, value => {
    if (!sidecars.length && value.length) {
      followRules()
      follow(`internal/ui/certificates/${path}`, value => { certificates = value; draw(); return 60 }, signal, () => {}, 60)
    }
    if (sidecars !== value) instances = null
    sidecars = value
    draw()
  }, signal, () => {}, 10)

  const versions = past(signal, draw), settings = () => versions.view('History of its entries')
  const lastSetting = rows => rows?.find(row => row.Kind === 'config' || row.Kind === 'intention')?.ID
  versions.renew(entriesOf(name))
  followJournal(`service=${path}`, 50, value => {
    if (journal && lastSetting(value) !== lastSetting(journal)) versions.renew()
    journal = value
    draw()
  }, signal)

  function followRules() {
    follow(`connect/intentions/match?by=destination&name=${path}`, value => {
      rules = withPeers(value[name] ?? [])
      askOthers()
      draw()
    }, signal, () => {}, 10)
  }

  /** Asks whether a service that no rule names may call this one. The answer comes from the function that proxies obey. */
  async function askOthers() {
    let stranger = 'some-other-service'
    while (rules.some(rule => rule.SourceName === stranger)) stranger += '-'
    try {
      others = (await get(`connect/intentions/check?source=${stranger}&destination=${path}`, signal)).value.Allowed
    } catch {
      others = undefined
    }
    draw()
  }

  function draw() {
    if (signal.aborted) return
    if (refusal) return patch(main, title([h('span', {}, refusal.message || 'The servers refused the request.')]))
    // The routes stand at the top. If they came later, they would push down what somebody reads.
    if (!rows || !ways.isKnown) return
    if (rows.length) drawInstances()
    else if (ways.exists) drawWithoutInstances()
    else return patch(main, missing())
    ways.connect()
    if (isPlaced) return
    isPlaced = true
    const target = { instances: 'instances', intentions: 'callers', topology: 'calls', upstreams: 'calls', tags: 'about', routing: 'routing', services: 'routing' }[section]
    if (target) document.getElementById(target)?.scrollIntoView()
  }

  const routes = () => ways.draw(rows[0]?.Service.Kind, isPartial, isPartial && !token.get())

  function drawWithoutInstances() {
    page.title = name
    patch(main, h('div', { class: 'service' },
      title(isPartial ? 'It has no instance that your token may see.' : ways.isGateway ? 'No instance of this gateway is registered.' : 'It has no instance of its own.'), routes(),
      h('div', { class: 'col' }, changes(journal, name), settings()), h('div', { class: 'col' }, around(overview))))
  }

  function drawInstances() {
    instances ??= withSidecars(rows, sidecars)
    const line = { Name: name, Instances: instances.length }
    for (const [key, state] of [['Critical', 'critical'], ['Warning', 'warning'], ['Maintenance', 'maintenance']]) {
      line[key] = instances.filter(one => one.state === state).length
    }
    const state = stateOf(line)
    page.title = state === 'passing' ? name : `${name} · ${words(line)}`
    page.heard = `${name}: ${state === 'passing' ? 'passes' : words(line, 'instance')}`
    const from = since(`service ${name}`)
    const when = state === 'passing' || !from ? '' : from.isExact ? ` since ${clock(from.at)}, ${age(from.at)}` : ` since before ${clock(from.at).slice(0, 5)}`
    patch(main, h('div', { class: 'service' },
      title([h('span', { class: state }, state === 'passing' ? `${line.Instances === 1 ? 'Its only instance passes' : `All ${count(line.Instances)} instances pass`}` : words(line, 'instance')), when, '.']), routes(),
      h('div', { class: 'col' }, chosen && detail(name, instances.find(one => one.node === chosen.node && one.id === chosen.id), chosen), instancesSection(instances), settings()),
      h('div', { class: 'col' }, around(overview) || callsSection(), callersSection(), lives(certificates)),
      h('div', { class: 'col' }, changes(journal, name), aboutSection())))
  }

  const title = about => h('header', { class: 'title' }, h('div', {}, h('h1', {}, name), h('p', {}, about)),
    h('div', { class: 'tools' },
      (sidecars.length > 0 || isGateway()) && h('a', { class: 'button', href: `${to('calls')}?${isGateway() ? 'source' : 'destination'}=${path}` }, 'See its calls'),
      dashboard() && h('a', { class: 'button', href: dashboard(), rel: 'noreferrer' }, 'Open the dashboard')))

  /** Only these gateways are callers. */
  const isGateway = () => /^(ingress|api)-/.test(rows?.[0]?.Service.Kind)

  function dashboard() {
    const template = document.documentElement.dataset.dashboard
    return template && template.replace(/{{\s*Service\.Name\s*}}/g, path).replace(/{{\s*Datacenter\s*}}/g, encodeURIComponent(datacenter))
      .replace(/{{\s*Service\.(Namespace|Partition)\s*}}/g, 'default')
  }

  /** A service that was deregistered is what people look for in an incident, so services with similar names are offered. */
  function missing() {
    page.title = `${name} is not there`
    const part = name.toLowerCase().split(/[^a-z0-9]/).filter(word => word.length > 2)
    const alike = (overview?.Services ?? []).filter(line => part.some(word => line.Name.toLowerCase().includes(word))).slice(0, 10)
    return [title('No service has this name. If it existed, its last instance was deregistered, or your token may not see it.'),
      alike.length > 0 && h('section', {}, h('h2', {}, 'Similar names'), h('ul', {}, alike.map(line => h('li', {}, h('a', { href: toService(line.Name) }, line.Name))))), changes(journal, name), settings()]
  }

  function instancesSection(all) {
    const fitting = all.filter(one => !word || one.node.toLowerCase().includes(word) || one.address.includes(word) || one.id.toLowerCase().includes(word))
      .sort((a, b) => worst.indexOf(a.state) - worst.indexOf(b.state) || (a.node < b.node ? -1 : 1))
    const shown = fitting.slice(0, most)
    const texts = says(all.flatMap(one => one.checks))
    const hasIds = all.some(one => one.id !== name)
    const nodes = new Map()
    for (const one of all) nodes.set(one.node, (nodes.get(one.node) ?? 0) + 1)
    const hours = shown.map(one => pastOf(name, one, nodes.get(one.node) === 1))
    const hasHours = hours.some(Boolean)
    return h('section', { 'aria-labelledby': 'instances', key: 'instances' },
      h('header', {}, h('h2', { id: 'instances' }, 'Instances'), all.length > most && h('input', {
        type: 'search', id: 'search', 'aria-label': 'Search instances', placeholder: 'Node or address',
        oninput: event => { word = event.target.value.trim().toLowerCase(); draw() },
      })),
      !chosen && outputs(texts.slice(0, 5), texts.slice(5).reduce((sum, one) => sum + one.Count, 0)),
      h('table', { class: 'lined' },
        h('thead', {}, h('tr', {}, h('th', { class: 'state', scope: 'col' }, h('span', { class: 'hidden' }, 'Health')),
          h('th', { scope: 'col' }, hasIds ? 'Node and id' : 'Node'), h('th', { class: 'most', scope: 'col' }, 'Address'),
          h('th', { scope: 'col' }, 'Checks'), hasHours && h('th', { class: 'wide past', scope: 'col' }, 'Last hour'))),
        h('tbody', {}, shown.map((one, place) => h('tr', { key: `${one.node} ${one.id}` },
          h('td', {}, sign(one.state)), h('td', { class: 'cut' }, h('a', { href: toNode(one.node), title: one.node }, one.node), hasIds && h('small', { class: 'dim', title: one.id }, one.id)),
          h('td', { class: 'most mono' }, h('span', { title: one.address }, one.address)), h('td', {}, h('a', { class: 'more', title: one.state !== 'passing' && checksOf(one), href: toInstance(name, one.node, one.id), 'aria-current': one.node === chosen?.node && one.id === chosen.id ? 'true' : null }, checksOf(one))), hasHours && h('td', { class: 'wide past' }, hours[place]))))),
      fitting.length > most && h('p', { class: 'under' }, `${count(fitting.length - most)} more: search for a node or an address.`),
      word && !fitting.length && h('p', { class: 'under' }, `None of ${count(all.length)} matches.`))
  }

  function callersSection() {
    // A gateway has no sidecar, and the intentions of the services behind it decide.
    if (rows[0].Service.Kind?.endsWith('-gateway')) return null
    if (!sidecars.length) {
      return h('section', { 'aria-labelledby': 'callers', key: 'callers' }, h('header', {}, h('h2', { id: 'callers' }, 'Who may call it')),
        h('p', { class: 'dim' }, isPartial ? 'It has no sidecar that your token may see.' : 'It has no sidecar, so the mesh does not protect it: whoever reaches its port may call it.'))
    }
    // A rule for one caller and all destinations may be less exact than one for all callers and this destination.
    const named = [...new Set((rules ?? []).map(rule => rule.SourceName))].filter(source => source !== '*')
    const answer = source => ({ yes: 'yes', no: 'no', some: 'some requests' })[answerOf(deciding(rules, source, name))]
    return h('section', { 'aria-labelledby': 'callers', key: 'callers' }, h('header', {}, h('h2', { id: 'callers' }, 'Who may call it'),
      h('a', { href: `${to('intentions')}?destination=${path}` }, 'Try a request')),
      permissive(topology),
      !named.length ? others !== undefined && h('p', {}, others ? 'Every service' : 'No service')
      : h('table', { class: 'rules' }, h('tbody', {},
        named.map(source => h('tr', { key: source },
          h('td', {}, peerOf(source) ? source : h('a', { href: toService(source) }, source)), h('td', {}, answer(source)))),
        others !== undefined && h('tr', { key: '*' }, h('td', {}, 'all others'), h('td', {}, others ? 'yes' : 'no')))))
  }

  /** The upstreams of its sidecars, with their health: what it calls may be why it fails. */
  function callsSection() {
    const upstreams = sidecars.flatMap(other => other.Service.Proxy?.Upstreams ?? [])
      .filter(upstream => !upstream.Datacenter && !upstream.DestinationPeer && upstream.DestinationType !== 'prepared_query')
    const names = [...new Set(upstreams.map(upstream => upstream.DestinationName))].sort()
    const lines = linesOf(overview)
    return names.length > 0 && h('section', { 'aria-labelledby': 'calls', key: 'calls' }, h('header', {}, h('h2', { id: 'calls' }, 'Calls')),
      h('table', { class: 'rules' }, h('tbody', {}, names.map(other => {
        const line = lines.get(other)
        return h('tr', { key: other }, h('td', {}, sign(line?.Instances ? stateOf(line) : 'unknown'), ' ', h('a', { href: toService(other) }, other)),
          h('td', {}, !line?.Instances ? 'has no instance' : stateOf(line) === 'passing' ? h('span', { class: 'dim' }, 'its checks pass') : words(line, 'instance')))
      }))))
  }

  function aboutSection() {
    const services = rows.map(row => row.Service)
    const unique = values => [...new Set(values)].sort()
    const tags = unique(services.flatMap(service => service.Tags ?? []))
    const ports = unique(services.flatMap(({ Port, Ports }) => Ports?.map(one => `${one.Name} ${one.Port}`) ?? Port).filter(Boolean))
    const meta = unique(services.flatMap(service => Object.entries(service.Meta ?? {}).map(([key, value]) => `${key} = ${value}`)))
    const fact = (term, values) => values.length > 0 && h('div', { key: term }, h('dt', {}, term), h('dd', {}, values.slice(0, 30).join(', '), values.length > 30 && ` and ${count(values.length - 30)} more`))
    const facts = [fact('Tags', tags), fact(ports.length > 1 ? 'Ports' : 'Port', ports), fact('Metadata', meta),
      fact('Kind', unique(services.map(service => service.Kind).filter(Boolean)))].filter(Boolean)
    return facts.length > 0 && h('section', { 'aria-labelledby': 'about', key: 'about' },
      h('header', {}, h('h2', { id: 'about' }, 'Registered with')), h('dl', { class: 'about' }, facts))
  }
  return page
}

/** Callers without a certificate, whom no intention stops. @param {any} topology */
function permissive(topology) {
  if (topology?.MutualTLSMode !== 'permissive') return null
  if (!topology.TransparentProxy) return h('p', { key: 'permissive', class: 'dim' }, 'Permissive mTLS has no effect: its sidecars are not transparent.')
  const plain = topology.PlainConnections
  return h('p', { key: 'permissive' }, h('span', { class: 'warning' }, 'Permissive mTLS'), ': callers outside the mesh need no intention. ',
    plain === undefined ? 'No plain connection' : plain ? many(plain, 'plain connection') : 'Older plain connections were in use', ' in the last 24 hours.')
}

/** The instances of a service. @param {any[]} rows @param {any[]} sidecars */
function withSidecars(rows, sidecars) {
  /** @type {Map<string, any[]>} */
  const onNode = new Map()
  for (const one of sidecars) onNode.set(one.Node.Node, [...onNode.get(one.Node.Node) ?? [], one])
  return rows.map(row => instance(row, onNode.get(row.Node.Node) ?? []))
}

/** An instance with the checks of its node, its own, and those of its sidecar, which is one of those on its node. */
function instance({ Node, Service, Checks }, sidecars) {
  const beside = sidecars.filter(other => other.Service.Kind === 'connect-proxy'
    && (other.Service.Proxy?.DestinationServiceID || Service.ID) === Service.ID)
  const own = beside.flatMap(other => other.Checks.filter(check => check.ServiceID === other.Service.ID))
  const checks = [...Checks, ...own]
  const host = Service.Address || Node.Address
  return {
    node: Node.Node, id: Service.ID, service: Service, sidecars: beside, state: stateOfChecks(checks), checks,
    address: Service.SocketPath || `${host.includes(':') ? `[${host}]` : host}${Service.Port ? `:${Service.Port}` : ''}`,
  }
}

/** The certificates of the sidecars on one axis, those that end first. They are renewed in the shaded part. @param {any[]} all */
function lives(all) {
  if (!all.length) return null
  const soonest = [...all].sort((a, b) => a.NotAfter < b.NotAfter ? -1 : 1).slice(0, 5)
  const times = soonest.map(one => [+new Date(one.NotBefore), +new Date(one.NotAfter)])
  const from = Math.min(...times.map(time => time[0])), to = Math.max(...times.map(time => time[1]))
  const x = time => ((time - from) / (to - from) * 60).toFixed(2)
  return h('section', { 'aria-labelledby': 'certificates', key: 'certificates' }, h('header', {}, h('h2', { id: 'certificates' }, 'Certificates')),
    h('table', { class: 'lined' }, h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'Node'), h('th', { class: 'past', scope: 'col' }, 'Validity'), h('th', { scope: 'col' }, 'Expires'))), h('tbody', {}, soonest.map((one, place) => {
      const [begin, end] = times[place]
      return h('tr', { key: one.Node }, h('td', { class: 'cut' }, h('span', { title: one.Node }, one.Node)), h('td', { class: 'past' }, h('svg', { class: 'sky', viewBox: '0 0 60 12', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
        h('path', { class: 'p', d: `M${x(begin)} 10H${x(end)}V12H${x(begin)}z` }), h('path', { class: 'n', d: `M${x(begin + (end - begin) * .5)} 6H${x(begin + (end - begin) * .7)}V12H${x(begin + (end - begin) * .5)}z` }),
        h('path', { class: 't', d: `M${x(Date.now())} 0V12` }))), h('td', {}, moment(new Date(end))))
    }))))
}

function checksOf({ checks }) {
  const bad = checks.filter(check => check.Status !== 'passing')
  if (!checks.length) return h('span', { class: 'dim' }, 'none')
  return bad.length ? bad.map(check => check.Name || check.CheckID).join(', ') : h('span', { class: 'dim' }, `${checks.length === 1 ? 'passes' : `${many(checks.length, 'check')} pass`}`)
}
