// Requests between services, and who calls a service, as a graph. The servers know the neighbours, and what the sidecars count.

import { follow, get } from './api.js'
import { count, h, routed, sign } from './dom.js'
import { linesOf, stateOf } from './health.js'
import { isFar, to, toService } from './places.js'

/** A Prometheus can be asked. It knows only the datacenter of this agent. */
export const hasMetrics = !isFar && document.documentElement.dataset.metrics === 'on'
/** Neighbours of each side, and the height of one of them. */
const most = 8, height = 48
/** How often Prometheus is asked for the pairs with a service and for all services, and for how many services at most. */
const pause = 15_000, longPause = 30_000, limit = 10_000

/**
 * Asks Prometheus again and again, while somebody looks.
 * @param {string[]} labels by which requests are summed up
 * @param {(sum: (filter: string) => string) => string} query the whole query, made of sums over those that `filter` selects
 * @param {number} pause
 * @param {AbortSignal} signal
 * @param {(rates: Map<string, [number, number]>|undefined, problem: string) => void} show gets the requests per second and how many of
 *   them fail, by the labels' values, or else why there are none
 */
async function measure(labels, query, pause, signal, show) {
  const ask = async (metric, more = '') => {
    const text = query(filter => `sum by (${labels.join(', ')}) (rate(${metric}{${filter}${more}}[1m]))`)
    const { value } = await get(`internal/ui/metrics-proxy/api/v1/query?query=${encodeURIComponent(text)}`, signal)
    return new Map(value.data.result.map(({ metric, value }) => [labels.map(label => metric[label]).join(' '), Number(value[1])]))
  }
  while (!signal.aborted) {
    if (!document.hidden) {
      /** @type {Map<string, [number, number]>|undefined} */
      let rates
      let problem = ''
      try {
        const [all, failing] = await Promise.all([ask('envoy_cluster_upstream_rq_total'), ask('envoy_cluster_upstream_rq_xx', ',envoy_response_code_class="5"')])
        rates = new Map([...all].map(([name, rate]) => [name, [rate, failing.get(name) ?? 0]]))
      } catch (error) { problem = error.message }
      if (signal.aborted) return
      show(rates, problem)
    }
    await new Promise(done => setTimeout(done, pause))
  }
}

/** The parts of a page share one question. @type {WeakMap<AbortSignal, {shows: Function[], last?: any[]}>} */
const asking = new WeakMap()
const seconds = 300

/**
 * What the sidecars have counted in the last minutes, for each pair and subset.
 * @param {AbortSignal} signal @param {(pairs: any[]|undefined, problem: string) => void} show
 */
export async function calls(signal, show) {
  if (isFar) return show(undefined, 'they do not cross a link.')
  const known = asking.get(signal), own = known ?? { shows: [] }
  own.shows.push(show)
  if (known) return known.last && show(known.last[0], known.last[1])
  asking.set(signal, own)
  while (!signal.aborted) {
    if (!document.hidden) {
      const last = await get(`internal/traffic?subsets&since=${seconds}s`, signal)
        .then(({ value }) => [value.Pairs, ''], error => [undefined, error.message])
      if (signal.aborted) return
      asking.set(signal, Object.assign(own, { last }))
      for (const one of own.shows) one(...last)
    }
    await new Promise(done => setTimeout(done, pause))
  }
}

/** The same as `measure`, from `calls`. @param {AbortSignal} signal @param {Parameters<typeof measure>[4]} show */
const counted = (signal, show) => calls(signal, (all, problem) => {
  const rates = new Map()
  for (const pair of all ?? []) {
    const key = `${pair.Source} ${pair.Destination}`, [rate, failing] = rates.get(key) ?? [0, 0]
    rates.set(key, [rate + pair.Requests / seconds, failing + pair.Failures / seconds])
  }
  show(rates.size ? rates : undefined, problem)
})

/** @param {number} rate requests per second */
export const amount = rate => rate && rate < .05 ? '< 0.1' : rate < 10 ? String(Math.round(rate * 10) / 10) : count(Math.round(rate))
/** "38 %", or nothing if hardly any fail. @param {number} share */
export const percent = share => share < .001 ? '' : `${share < .01 ? '< 1' : Math.round(share * 100)} %`

/** Requests per second to each service, and how many of them fail. @param {AbortSignal} signal @param {Parameters<typeof measure>[4]} show */
export function requests(signal, show) {
  if (hasMetrics) measure(['consul_destination_service'], sum => `topk(${limit}, ${sum('consul_destination_service!=""')} > 0)`, longPause, signal, show)
}

/** "212, 38 % fail" */
const told = (rate, share, unit = '') => `${amount(rate)}${unit}${percent(share) && `, ${percent(share)} fail`}`

/** @param {AbortSignal} signal @param {(told: (source: string, destination: string) => string) => void} show */
export const pairs = (signal, show) => counted(signal, rates => show((source, destination) => {
  const [rate, failing] = rates?.get(`${source} ${destination}`.toLowerCase()) ?? []
  return rate ? told(rate, failing / rate, ' requests/s') : ''
}))

/**
 * @param {AbortSignal} signal
 * @param {string} name
 * @param {(topology: any) => void} changed called when there is something new to draw
 */
export function traffic(signal, name, changed) {
  /** @type {any} */
  let near
  /** Requests per second and failing ones, by pair. @type {Map<string, [number, number]>|undefined} */
  let rates
  let problem = '', isCounting = false

  follow(`internal/ui/service-topology/${encodeURIComponent(name)}?kind=&traffic`, value => {
    near = value
    if (!hasMetrics && !isCounting && (near.Upstreams.length || near.Downstreams.length)) {
      isCounting = true
      counted(signal, take)
    }
    changed(near)
  }, signal, () => {}, 10)
  const take = (found, why) => {
    rates = found ?? rates
    problem = why
    changed(near)
  }
  if (hasMetrics) {
    measure(['consul_source_service', 'consul_destination_service'],
      sum => ['destination', 'source'].map(end => sum(`consul_${end}_service=${JSON.stringify(name)}`)).join(' or '), pause, signal, take)
  }

  const side = (rows, pairOf) => rows.map(row => {
    const [rate = 0, failing = 0] = rates?.get(pairOf(row.Name)) ?? rates?.get(pairOf(row.Name).toLowerCase()) ?? []
    return { name: row.Name, isAllowed: row.Intention.Allowed || row.Intention.HasPermissions, rate, share: rate ? failing / rate : 0, pair: pairOf(row.Name) }
  }).sort((a, b) => b.share * b.rate - a.share * a.rate || b.rate - a.rate || (a.name < b.name ? -1 : 1))

  /** A service in another cluster has no page here, and that cluster decides on its calls. */
  const remote = row => ({ name: `${row.Name} ${row.Peer ? `at ${row.Peer}` : `in ${row.Datacenter}`}`, health: row.Health, isAllowed: true, rate: 0, share: 0 })

  function item(one, lines) {
    if (one.health) {
      const [state, text] = { healthy: ['passing', 'takes calls'], unhealthy: ['critical', 'takes no calls'] }[one.health] ?? ['unknown', 'does not respond']
      return h('li', { key: one.name }, h('span', {}, sign(state), h('span', { title: one.name }, one.name)), h('small', { class: state === 'critical' ? state : 'dim' }, text))
    }
    const line = lines.get(one.name), [from, destination] = one.pair.split(' ')
    return h('li', { key: one.name }, h('span', {}, sign(line?.Instances ? stateOf(line) : 'unknown'), h('a', { href: toService(one.name), title: one.name }, one.name), routed(line)),
      !one.isAllowed ? h('small', {}, h('a', { class: 'refused', href: `${to('intentions')}?${new URLSearchParams({ source: from, destination })}` }, 'may not call'))
      : rates && h('small', { class: one.share >= .05 ? 'critical' : 'dim' }, told(one.rate, one.share)))
  }

  /** A line for each pair that something joins. Its width is the rate. */
  function wires(shown, rows, isLeft) {
    const middle = rows * height / 2, most = Math.max(1, ...shown.map(one => one.rate))
    return h('div', {}, h('p', { class: 'wide above' }, '\u00a0'), h('svg', { class: 'wires', viewBox: `0 0 48 ${rows * height}`, height: rows * height, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      shown.map((one, place) => {
        const own = (place + .5) * height, end = middle + (place - (shown.length - 1) / 2) * 8
        return one.isAllowed && h('path', { class: one.share >= .05 ? 'bad' : '', 'stroke-width': 1 + Math.round(4 * one.rate / most),
          d: isLeft ? `M0 ${own}C24 ${own} 24 ${end} 48 ${end}` : `M0 ${end}C24 ${end} 24 ${own} 48 ${own}` })
      })))
  }

  /** @param {any} overview @returns {any} nothing while there are no neighbours to show */
  return overview => {
    if (!near?.Upstreams.length && !near?.Downstreams.length && !near?.RemoteUpstreams) return null
    const lines = linesOf(overview)
    const callers = side(near.Downstreams, other => `${other} ${name}`), calls = [...side(near.Upstreams, other => `${name} ${other}`), ...(near.RemoteUpstreams ?? []).map(remote)]
    const rows = Math.max(3, Math.min(most, callers.length), Math.min(most, calls.length))
    const list = (title, all, type) => h('div', { class: type }, h('h3', {}, title),
      all.length ? h('ul', {}, all.slice(0, most).map(one => item(one, lines))) : h('p', { class: 'dim' }, 'nobody'),
      all.length > most && h('p', { class: 'under' }, `${count(all.length - most)} more`))
    const total = callers.reduce((sum, one) => sum + one.rate, 0)
    return h('section', { 'aria-labelledby': 'calls', key: 'traffic' }, h('header', {}, h('h2', { id: 'calls' }, 'Topology'), rates && h('span', { class: 'dim small' }, 'requests per second')),
      h('div', { class: 'flow' }, list('Called by', callers), wires(callers.slice(0, most), rows, true),
        h('div', { class: 'mid' }, h('p', { class: 'wide above' }, '\u00a0'), h('div', { class: 'me' }, h('b', { title: name }, name), rates && h('small', { class: 'dim' }, amount(total)))),
        wires(calls.slice(0, most), rows, false), list('Calls', calls, 'calls')),
      problem ? h('p', { class: 'under' }, `No metrics: ${problem}`)
      : !hasMetrics && h('p', { class: 'under' }, rates ? 'In the last 5 minutes.' : 'No requests in the last 5 minutes.'))
  }
}
