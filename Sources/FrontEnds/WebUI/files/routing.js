// Where the calls to a service, or through a gateway, go: routes on the left, the instances behind them on the right.

import { follow } from './api.js'
import { count, h, list, many, patch, sign } from './dom.js'
import { stateOf, words } from './health.js'
import { to, toInstance, toService } from './places.js'
import { calls, percent } from './traffic.js'

/**
 * @typedef {{Share: number, Target: number, RedirectedFrom?: string}} Leg
 * @typedef {{Service: string, Subset?: string, Filter?: string, OnlyPassing?: boolean, Datacenter?: string, Health?: string, Failover?: number[],
 *   Hidden?: boolean, Refused?: boolean, Instances?: number, Usable?: number, WithoutSidecar?: number, Gateways?: string[],
 *   Hosts?: string[], Worst?: {Node: string, ID: string, Status: string}[]}} Target
 */

/** So many routes, and instances of a target, are shown until somebody asks for all. */
const few = 8, fewInstances = 4

/** @param {AbortSignal} signal @param {string} name @param {() => void} changed called when there is something new to draw */
export function routing(signal, name, changed) {
  /** @type {any} */
  let known
  let refusal, isFiltered = false, isWhole = false, isCounting = false
  /** The calls of the last minutes. @type {any[]|undefined} */
  let pairs
  /** The lines as they were measured last: class, width and course. @type {[string, number, string][]} */
  let wires = []
  /** Which leg or target leads to which target. @type {{from: string, to: number, kind: string, width: number}[]} */
  let links = []

  follow(`internal/ui/routing/${encodeURIComponent(name)}`, (value, filtered) => {
    known = value
    isFiltered = filtered
    if (known.Targets.length && !isCounting) calls(signal, found => { pairs = found; changed() })
    isCounting ||= known.Targets.length > 0
    changed()
    // A new weight is no news for the overview, but the first route is.
    return isCounting ? 10 : 60
  }, signal, error => { refusal = error; changed() }, 5)
  addEventListener('resize', connect, { signal })

  const isOwn = target => target.Service.toLowerCase() === name.toLowerCase()
  /** @param {Target} target */
  const label = target => [target.Subset && isOwn(target) ? '' : target.Service, target.Subset, target.Datacenter && `in ${target.Datacenter}`].filter(Boolean).join(' ')

  /** True if a target surely takes no calls, false if it does, and nothing if the token can't tell. @param {Target} target */
  const isEmpty = target => target.Usable || target.Health === 'healthy' ? false
    : target.Health === 'unhealthy' || !target.Datacenter && !target.Hidden && !isFiltered ? true : undefined
  /** The place of the target that gets the calls for this one; -1 if none does. Another cluster of unknown health comes last. */
  function taker(place) {
    const possible = [place, ...known.Targets[place].Failover ?? []].filter(one => !isEmpty(known.Targets[one]))
    return possible.find(one => known.Targets[one].Health !== 'unknown') ?? possible[0] ?? -1
  }
  const fails = place => taker(place) < 0 || known.Targets[taker(place)].Refused

  /** What the sidecars have counted for a target. A gateway into the mesh shows only its own calls. @param {Target} target */
  function counted({ Service, Subset = '' }) {
    const isIn = known.Kind && known.Kind !== 'terminating-gateway'
    const own = (pairs ?? []).filter(pair => pair.Destination === Service.toLowerCase() && (!isIn || pair.Source === name.toLowerCase())
      && (known.Kind === 'terminating-gateway' || (pair.Subset ?? '') === Subset))
    const sum = key => own.reduce((all, pair) => all + pair[key], 0)
    return { requests: sum('Requests'), failures: sum('Failures'), connections: sum('Connections') }
  }

  /** @param {Target} target @param {number} all the requests to all targets */
  function traffic(target, all) {
    if (!pairs || target.Hidden || target.Datacenter) return null
    const { requests, failures, connections } = counted(target)
    if (!requests) return h('span', { class: 'calls dim' }, connections ? many(connections, 'connection') : isFiltered ? 'no calls seen' : 'no calls')
    return h('span', { class: 'calls' }, many(requests, 'request'), requests < all && h('span', { class: 'dim' }, ` · ${percent(requests / all) || '< 1 %'}`),
      percent(failures / requests) && h('span', { class: failures / requests >= .05 ? 'critical' : 'dim' }, ` · ${percent(failures / requests)} fail`))
  }

  /** How many instances there are, or why there is none. @param {Target} target */
  function health(target) {
    if (target.Hidden) return ['Your token may not see its instances (', h('code', {}, `service "${target.Service}"`), ', read).']
    if (target.Health === 'healthy') return 'It has a healthy instance in that cluster.'
    if (target.Health === 'unhealthy') return 'That cluster has no healthy instance, or can’t be reached.'
    if (target.Datacenter) return 'Its health is unknown: that cluster does not respond, or your token may not read it.'
    if (target.Instances) return stateOf(target) === 'passing' ? `${many(target.Instances, 'instance')} pass${target.Instances === 1 ? 'es' : ''}.` : `${words(target, 'instance')}.`
    if (target.Hosts) return `${target.Hosts.join(', ')}.`
    if (isFiltered) return 'No instance that your token may see.'
    return target.WithoutSidecar ? `${many(target.WithoutSidecar, 'instance')} without a sidecar, which the mesh can't reach.` : target.Filter ? 'No instance matches.' : 'No instance.'
  }

  /** @param {number} place @param {Set<number>} used the targets of routes @param {number} all */
  function box(place, used, all) {
    /** @type {Target} */
    const target = known.Targets[place]
    const spares = target.Failover ?? [], taking = taker(place)
    const behind = [...used].filter(other => known.Targets[other].Failover?.includes(place))
    const taken = behind.filter(other => taker(other) === place)
    const isIdle = !used.has(place) && !taken.length
    const state = target.Health === 'healthy' ? 'passing' : target.Health === 'unhealthy' ? 'critical'
      : isEmpty(target) === undefined && !target.Instances || isIdle && !target.Instances && !target.Hosts ? 'unknown'
      : isEmpty(target) || target.Refused ? 'critical' : stateOf(target) === 'passing' ? 'passing' : 'warning'
    const names = places => list(places.map(other => label(known.Targets[other])))
    const shown = (target.Worst ?? []).slice(0, isWhole ? undefined : fewInstances), more = (target.Instances ?? 0) - shown.length
    return h('li', { class: isIdle ? 'target idle' : 'target', 'data-end': place, key: JSON.stringify([target.Service, target.Subset, target.Datacenter]) },
      h('header', {}, h('h3', {}, sign(state), ' ', isOwn(target) || target.Hidden || target.Datacenter ? label(target) : h('a', { class: 'name', href: toService(target.Service) }, label(target))), traffic(target, all)),
      (target.Filter || target.OnlyPassing) && h('p', { class: 'dim' }, h('code', {}, target.Filter), target.OnlyPassing && `${target.Filter ? ', ' : ''}only those that pass`),
      h('p', {}, health(target), target.Gateways && ` Through ${list(target.Gateways)}${isEmpty(target) && (target.Hosts || stateOf(target) === 'passing' && target.Instances) ? ', which has no healthy instance' : ''}.`),
      shown.length > 0 && h('ul', { class: 'ends' }, shown.map(one => h('li', {}, sign(one.Status),
        h('a', { href: toInstance(target.Service, one.Node, one.ID), title: `${one.ID} on ${one.Node}` }, one.Node))), more > 0 && h('li', { class: 'dim' }, `${count(more)} more`)),
      target.Refused && h('p', {}, h('a', { href: `${to('intentions')}?${new URLSearchParams({ source: name, destination: target.Service })}` }, 'The gateway may not call it.')),
      spares.length > 0 && (taking > -1 && taking !== place ? h('p', { class: 'warning' }, `Its calls fail over to ${names([taking])} now.`)
        : h('p', { class: 'dim' }, `Fails over to ${spares.map(other => names([other])).join(', then ')}${taking < 0 ? ', but no instance is healthy there' : ''}.`)),
      taken.length && target.Health === 'unknown' ? h('p', {}, `Its last known instances get the calls for ${names(taken)}.`)
      : taken.length ? h('p', {}, `Takes the calls for ${names(taken)} now. They are counted there.`)
      : isIdle && h('p', { class: 'dim' }, behind.length ? `Standby for ${names(behind)}.` : 'No route leads here.'))
  }

  /** @param {any} route @param {boolean} isLater another route is asked before it @param {boolean} isHTTP */
  function way({ Hosts: hosts, Match: match, Notes: notes, Legs: legs }, isLater, isHTTP) {
    const what = match ?? (isHTTP ? isLater ? 'all other requests' : 'all requests' : 'all connections')
    return h('li', { class: 'route' },
      hosts && h('p', { class: 'mono' }, hosts.map(host => host === '*' ? 'any host' : host).join(', ')),
      h('p', {}, h('b', {}, what[0].toUpperCase() + what.slice(1)), notes && h('span', { class: 'dim' }, ` · ${notes.join(' · ')}`)),
      !legs.length ? h('p', { class: 'critical' }, 'Leads to no service.') : h('ul', {}, legs.map(/** @param {Leg} leg */ leg => {
        const from = `leg-${links.length}`
        links.push({ from, to: leg.Target, width: 1 + leg.Share / 25, kind: !leg.Share ? 'spare' : fails(leg.Target) ? 'bad' : '' })
        return h('li', { 'data-end': from }, h('span', {}, leg.RedirectedFrom && h('span', { class: 'dim' }, `${leg.RedirectedFrom} redirects `),
          h('span', { class: 'dim' }, 'to '), label(known.Targets[leg.Target])), (legs.length > 1 || leg.Share < 100) && h('b', {}, `${leg.Share} %`))
      })))
  }

  /** @param {any} listener @param {any[]} routes those that are shown */
  const port = (listener, routes) => h('div', {},
    listener.Port && h('h3', {}, `Port ${listener.Port}`, h('span', { class: 'dim' }, ` · ${[listener.Name, listener.Protocol + (listener.TLS ? ' with TLS' : '')].filter(Boolean).join(' · ')}`)),
    routes.length > 0 && h('ol', {}, routes.map((route, place) => way(route, place > 0 && `${routes[place - 1].Hosts}` === `${route.Hosts}`, listener.Protocol !== 'tcp'))),
    !listener.Routes.length && h('p', { class: 'dim' }, known.HidesRoutes ? ['Your token may not read its routes (', h('code', {}, 'mesh = "read"'), ').']
      : isFiltered ? 'No service that your token may see.' : listener.Port ? 'Nothing is reached at this port.' : 'No service is linked to it.'))

  const paths = () => wires.map(([kind, width, course]) => h('path', { class: kind, 'stroke-width': width, d: course }))

  /** Draws the lines. Call it when the boxes are in the page: their height depends on their names. */
  function connect() {
    const frame = document.querySelector('.ways'), lines = frame?.querySelector('.links')
    if (!frame || !lines) return
    const origin = frame.getBoundingClientRect()
    const boxes = new Map([...frame.querySelectorAll('[data-end]')].map(one => [one.getAttribute('data-end'), one.getBoundingClientRect()]))
    let loops = 0
    wires = links.flatMap(({ from, to, kind, width }) => {
      const [a, b] = [boxes.get(from), boxes.get(String(to))]
      if (!a || !b) return []
      const x = a.right - origin.left, y = b.top - origin.top + 20
      if (from.startsWith('leg')) {
        const start = a.top + a.height / 2 - origin.top, end = b.left - origin.left, middle = (x + end) / 2
        return [[kind, width, `M${x} ${start}C${middle} ${start} ${middle} ${y} ${end} ${y}`]]
      }
      // Failover goes around the right side.
      return [[kind, width, `M${x} ${a.bottom - origin.top - 18}h${14 + loops++ % 3 * 7}V${y}H${x}`], [kind ? 'tip' : '', 1.5, `M${x + 7} ${y - 4}l-6 4 6 4`]]
    })
    patch(lines, paths())
  }

  /**
   * @param {string|undefined} kind of the service's instances
   * @param {boolean} isPartial the token may not see all services
   * @param {boolean} isAnonymous is not told what is left out
   */
  function draw(kind, isPartial, isAnonymous) {
    const section = (...children) => h('section', { class: 'routing', 'aria-labelledby': 'routing', key: 'routing' }, children)
    const title = h('h2', { id: 'routing' }, kind?.endsWith('-gateway') || known?.Kind ? 'Listeners and routes' : 'Where its calls go')
    if (!known) return false
    isFiltered ||= isAnonymous
    const led = known.LedFrom && h('p', { class: 'led' }, 'The routing of ', known.LedFrom.map((other, place) => [place > 0 && ', ', h('a', { href: toService(other) }, other)]), known.Cut && ' and perhaps others', ' leads here, too.')
    if (!known.Listeners.length) {
      return /^(ingress|api|terminating)-gateway$/.test(kind ?? '') ? section(h('header', {}, title), h('p', {}, known.Kind ? 'Its entry has no listener.'
        : ['It has no ', h('code', {}, kind), ' entry, so it leads nowhere. Write one with ', h('code', {}, 'serai config write FILE'), '.']))
        : led && section(h('header', {}, title), led)
    }
    const routes = known.Listeners.flatMap(listener => listener.Routes), shown = isWhole ? routes : routes.slice(0, few)
    const targetsOf = all => new Set(all.flatMap(route => route.Legs.map(leg => leg.Target)))
    const used = targetsOf(routes), drawn = targetsOf(shown)
    links = [...drawn].flatMap(place => (known.Targets[place].Failover ?? []).map(other =>
      ({ from: String(place), to: other, ...taker(place) === other ? { kind: '', width: 2.5 } : { kind: 'spare', width: 1 } })))
    // Those that get calls stand beside their routes, and those that stand by below.
    const places = new Set([...drawn, ...links.map(link => link.to), ...shown.length === routes.length ? known.Targets.keys() : []])
    const all = known.Targets.reduce((sum, target) => sum + (target.Datacenter ? 0 : counted(target).requests), 0)
    const dead = [...new Set(routes.flatMap(route => route.Legs).filter(leg => leg.Share && fails(leg.Target)).map(leg => label(known.Targets[leg.Target])))]
    const loose = [...new Set(known.Targets.filter(target => !known.Targets.some(other => other.Service === target.Service && !other.Subset)).map(target => target.Service))]
      .reduce((sum, Service) => sum + counted({ Service }).requests, 0)
    const isShort = shown.length < routes.length || !isWhole && known.Targets.some(target => target.Worst?.length > fewInstances)
    const under = text => h('p', { class: 'under' }, text)
    return section(h('header', {}, title, pairs && h('span', { class: 'dim small' }, 'calls of the last 5 minutes')),
      dead.length > 0 && h('p', { class: 'problem' }, sign('critical'), ` Calls to ${list(dead.length > 4 ? [...dead.slice(0, 3), `${dead.length - 3} more`] : dead)} fail.`),
      known.Problems?.slice(0, few).map(text => h('p', { class: 'problem' }, sign('warning'), ` ${text}`)),
      h('div', { class: 'ways' },
        h('div', { class: 'ports' }, known.Listeners.map(listener => {
          const own = listener.Routes.filter(route => shown.includes(route))
          return (own.length > 0 || !listener.Routes.length) && port(listener, own)
        })),
        h('ul', { class: 'targets' }, [...places].map(place => box(place, used, all))),
        h('svg', { class: 'links', 'aria-hidden': 'true' }, paths())),
      isShort && h('button', { type: 'button', onclick: () => { isWhole = true; changed() } }, shown.length < routes.length ? `Show all ${count(routes.length)} routes` : 'Show more instances'),
      known.Cut && under(['There are more routes than this page shows. ', h('code', {}, 'serai connect explain'), ' follows any request.']),
      known.Unreached && under(`No route leads to ${many(known.Unreached, 'instance')} of ${name}.`),
      loose > 0 && under(`${many(loose, 'more request')} had no subset: sent before there were subsets.`),
      isFiltered && under('Your token may not see all services, sidecars and nodes here, so instances and calls may be missing.'),
      !isFiltered && isPartial && under('Calls from services that your token may not read are not counted.'), led)
  }

  return {
    draw, connect,
    /** False until the first answer is there. */
    get isKnown() { return Boolean(known || refusal) },
    /** True if calls go somewhere, also without an instance. */
    get exists() { return Boolean(known?.Kind || known?.Routing) },
    get isGateway() { return Boolean(known?.Kind) },
  }
}
