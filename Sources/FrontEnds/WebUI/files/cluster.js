// Cluster: how many servers may be lost, what each of them says, and what runs out next.

import { connection, follow, followJournal, get, send, token, url } from './api.js'
import { ask } from './dialog.js'
import { diagnosis, examine, findings } from './doctor.js'
import { count, h, list, many, patch, sign } from './dom.js'
import { moment } from './history.js'
import { size } from './keytree.js'
import { absences } from './lasthour.js'
import { datacenter, others, to, toNode } from './places.js'

/**
 * @typedef {{DiskFree: number|null, DiskTotal: number|null, StoredBytes: number, CertificateSeconds: number, WriteMilliseconds: (number|null)[]}} Figures
 *   writes are one number a minute, the latest last
 * @typedef {{ID: string, Name: string, Address: string, Leader: boolean, Voter: boolean, Healthy: boolean, Reachable: boolean,
 *   Recovering: boolean, EntriesBehind: number, LastContactMilliseconds: number, StableSince: string, Figures: Figures|null}} Server
 * @typedef {{HasLeader: boolean, Healthy: boolean, FailureTolerance: number, Term: number, Servers: Server[]}} Cluster
 */

/** A sync of a healthy disk takes some milliseconds. From here on it is felt by every write. */
const slow = 25
const day = 86_400

/** @param {HTMLElement} main @param {AbortSignal} signal */
export function open(main, signal) {
  /** @type {Cluster|undefined} */
  let cluster
  let refusal, nodes, roots, links, peers, peerings, said = ''
  /** When nodes were registered, lost and found within the last hour; nothing if the token may not see all. @type {any[]|undefined} */
  let lost
  const page = { title: 'Cluster', heard: '', draw }

  follow('operator/servers', value => { cluster = sorted(value); refusal = undefined; draw() }, signal, error => { refusal = error; draw() }, 10, 10)
  follow('health/nodes', value => { nodes = value; draw() }, signal, () => {}, 60)
  follow('connect/ca/roots', value => { roots = value.Roots; draw() }, signal, () => {}, 60)
  followJournal('kind=node&since=1h', 2000, (rows, isFiltered) => {
    lost = isFiltered ? undefined : rows
    draw()
  }, signal)

  examine(signal, draw)
  if (others) import('./datacenters.js').then(({ followLinks }) => { links = followLinks(signal, draw) })
  follow('peerings', value => {
    peerings = value
    if (peers || value.length) import('./peers.js').then(({ section }) => { peers = section; draw() })
  }, signal, () => {}, 5, 10)

  function draw() {
    if (signal.aborted) return
    if (refusal?.status === 403 && !cluster) return patch(main, h('h1', {}, 'Cluster'), h('p', {}, 'The servers need a token with the permission operator:read.'), peers?.(peerings))
    if (!cluster) return (refusal || findings().length) && patch(main, h('header', { class: 'title' }, h('div', {}, h('h1', {}, 'Cluster'), h('p', {}, refusal?.message))), diagnosis())
    const [text, about] = headline(cluster)
    page.title = text
    page.heard = text
    const isOff = connection.lost !== null || !cluster.HasLeader
    patch(main, h('div', { class: 'cluster' },
      h('header', { class: 'title' }, h('div', {}, h('h1', {}, text), h('p', {}, about, said && h('span', { role: 'status' }, ` ${said}`))),
        h('div', { class: 'tools' }, h('button', { type: 'button', disabled: isOff, onclick: snapshot }, 'Save a snapshot'),
          cluster.Servers.filter(server => server.Voter).length > 1 && h('button', { type: 'button', disabled: isOff, onclick: () => handOver() }, 'Transfer leadership…'))),
      diagnosis(), servers(cluster), links?.(), peers?.(peerings), h('div', { class: 'three' }, writes(cluster), versions(), ahead(cluster))))
  }

  /** @param {Cluster} cluster */
  const servers = cluster => h('section', { 'aria-labelledby': 'servers', key: 'servers' },
    h('header', {}, h('h2', { id: 'servers' }, 'Servers'), h('span', { class: 'dim small wide' }, 'last hour')),
    h('table', { class: 'servers' },
      h('thead', {}, h('tr', {}, h('th', { class: 'state', scope: 'col' }, h('span', { class: 'hidden' }, 'Health')), h('th', { scope: 'col' }, 'Server'),
        h('th', { class: 'wide', scope: 'col' }, 'Serai'),
        h('th', { class: 'num most', scope: 'col' }, 'Entries behind'), h('th', { class: 'num wide', scope: 'col' }, 'Last contact'), h('th', { class: 'num', scope: 'col' }, 'Write p99'),
        h('th', { class: 'num wide', scope: 'col' }, 'Disk free'), h('th', { class: 'wide', scope: 'col' }, 'Stable since'), h('th', { class: 'wide hour', scope: 'col' }, 'Availability'))),
      h('tbody', {}, cluster.Servers.map(server => {
        const { Figures: figures } = server
        const time = figures?.WriteMilliseconds.at(-1)
        const isFull = figures?.DiskFree != null && figures.DiskTotal && figures.DiskFree < figures.DiskTotal / 10
        return h('tr', { key: server.ID },
          h('td', {}, sign(stateOf(server))),
          h('td', {}, h('a', { href: toNode(server.Name) }, server.Name), h('small', {}, role(server, cluster)),
            !server.Reachable && !server.Leader && cluster.HasLeader && h('button', { type: 'button', class: 'remove', disabled: connection.lost !== null, onclick: () => remove(server) }, 'Remove…')),
          h('td', { class: 'wide' }, versionOf(nodes?.find(node => node.Name === server.Name)) || h('span', { class: 'dim' }, '?')),
          h('td', { class: 'num most' }, server.Leader ? '' : count(server.EntriesBehind)),
          h('td', { class: 'num wide' }, server.Leader ? '' : server.LastContactMilliseconds >= 86_400_000 ? 'never' : `${ago(server.LastContactMilliseconds)} ago`),
          h('td', { class: 'num' }, time == null ? h('span', { class: 'dim' }, figures ? 'no write' : '?') : isSlow(server) ? h('b', { class: 'warning' }, ms(time)) : ms(time)),
          h('td', { class: 'num wide' }, figures?.DiskFree == null ? h('span', { class: 'dim' }, '?')
            : h(isFull ? 'b' : 'span', { class: isFull ? 'warning' : null, title: `Serai uses ${size(figures.StoredBytes)}` }, `${large(figures.DiskFree)} of ${large(figures.DiskTotal ?? 0)}`)),
          h('td', { class: 'wide' }, server.StableSince.startsWith('0001') ? '' : moment(new Date(server.StableSince))),
          h('td', { class: 'wide hour' }, hour(server)))
      }))))

  /** When a server did not answer within the last hour. @param {Server} server */
  function hour({ Name: name, Reachable: isHere }) {
    if (!lost) return null
    const start = Date.now() - 3600_000
    const place = row => Math.max(0, Math.min(60, (+new Date(row.Time) - start) / 60_000))
    const all = lost.filter(row => row.Node === name), own = all.filter(row => row.Action === 'lost' || row.Action === 'found').reverse()
    const [gap] = absences(all, 1), born = gap?.[0] === 0 ? Math.min(59.5, place({ Time: gap[1] })) : 0
    const blocks = []
    // The first answer of a new node is a row, too.
    let from = own[0]?.Action === 'found' && own[0].Before || !own.length && !isHere ? born : undefined
    for (const row of own) {
      if (row.Action === 'lost') from ??= place(row)
      else if (from !== undefined) { blocks.push([from, place(row)]); from = undefined }
    }
    if (from !== undefined) blocks.push([from, 60])
    return h('svg', { class: 'sky', viewBox: '0 0 60 12', preserveAspectRatio: 'none', role: 'img', 'aria-label': blocks.length ? `did not respond ${many(blocks.length, 'time')}` : born ? 'responded since it was registered' : 'responded all hour' },
      h('path', { class: 'n', d: 'M0 11h60v1H0z' }), h('path', { class: 'p', d: `M${born} 10H60v2H${born}z` }), blocks.map(([from, to]) => h('path', { class: 'c', d: `M${from} 0H${Math.max(to, from + 0.5)}V12H${from}z` })))
  }

  /** The last hour of writes, a line for each server. @param {Cluster} cluster */
  function writes(cluster) {
    const lines = cluster.Servers.flatMap(({ Name, Figures }) => Figures && Figures.WriteMilliseconds.some(time => time !== null) ? [{ name: Name, times: Figures.WriteMilliseconds.slice(-60) }] : [])
    const longest = Math.max(...lines.map(({ times }) => times.length))
    if (!lines.length || longest < 3) return null
    const last = ({ times }) => times.findLast(time => time !== null) ?? 0
    lines.sort((a, b) => last(b) - last(a))
    const top = Math.max(5, ...lines.flatMap(({ times }) => times.map(time => time ?? 0)))
    const draw = ({ times }) => {
      let isPen = false
      return times.map((time, place) => {
        if (time === null) { isPen = false; return '' }
        const point = `${((longest - times.length + place) / (longest - 1) * 60).toFixed(2)} ${(70 - time / top * 66).toFixed(1)}`
        const step = `${isPen ? 'L' : 'M'}${point}${isPen || times[place + 1] != null ? '' : 'h.4'}`
        isPen = true
        return step
      }).join('')
    }
    return h('section', { 'aria-labelledby': 'writes', key: 'writes' }, h('header', {}, h('h2', { id: 'writes' }, 'Write latency'), h('span', { class: 'dim small' }, 'p99, in ms')),
      h('div', { class: 'chart' },
        h('svg', { class: 'plot', viewBox: '0 0 60 72', preserveAspectRatio: 'none', role: 'img', 'aria-label': list(lines.map(line => `${line.name} ${ms(last(line))}`)) },
          h('path', { class: 'base', d: 'M0 71h60' }), lines.slice(1).map(line => h('path', { class: 'old', d: draw(line) })), h('path', { d: draw(lines[0]) })),
        h('ul', { class: 'now-at' }, lines.slice(0, 5).map((line, place) => h('li', { class: place ? 'dim' : null }, h('b', {}, ms(last(line)).replace(' ms', '')), ` ${line.name}`))),
        h('div', { class: 'ends-of' }, h('span', {}, `${longest - 1} min ago`), h('span', {}, 'now'))))
  }

  function versions() {
    if (!nodes?.length) return null
    const found = new Map()
    for (const node of nodes) {
      const version = versionOf(node)
      if (version) found.set(version, (found.get(version) ?? 0) + 1)
    }
    const rows = [...found].sort(([a], [b]) => b.localeCompare(a, 'en', { numeric: true })).slice(0, 6)
    const all = rows.reduce((sum, [, number]) => sum + number, 0)
    return all > 0 && h('section', { 'aria-labelledby': 'versions', key: 'versions' }, h('header', {}, h('h2', { id: 'versions' }, `Serai on ${many(all, 'node')}`)),
      h('div', { class: 'share' }, rows.map(([version, number]) => [h('span', {}, version),
        h('svg', { viewBox: '0 0 100 1', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, h('path', { d: `M0 0h${Math.max(0.5, number / all * 100)}v1H0z` })),
        h('span', { class: 'num' }, number === all ? count(number) : h('a', { href: `${to('nodes')}?filter=version:${encodeURIComponent(version)}` }, count(number)))])),
      h('p', { class: 'under' }, `To clients of Consul they respond as ${list([...new Set(nodes.map(node => node.Meta?.['consul-version']).filter(Boolean))].slice(0, 4))}.`))
  }

  /** @param {Cluster} cluster */
  function ahead(cluster) {
    const now = Date.now() / 1000
    const rows = cluster.Servers.flatMap(server => server.Figures ? [{ what: `Certificate of ${server.Name}`, left: server.Figures.CertificateSeconds }] : [])
    for (const root of roots ?? []) rows.push({ what: root.Active ? 'Mesh CA root' : 'Older mesh CA root', left: +new Date(root.NotAfter) / 1000 - now })
    rows.sort((a, b) => a.left - b.left)
    return rows.length > 0 && h('section', { 'aria-labelledby': 'ahead', key: 'ahead' }, h('header', {}, h('h2', { id: 'ahead' }, 'Certificate expiry')),
      h('table', {}, h('tbody', {}, rows.slice(0, 6).map(row => h('tr', { key: row.what }, h('td', {}, row.what),
        h('td', { class: 'num' }, row.left < 0 ? h('b', { class: 'critical' }, 'expired') : row.left < day ? h('b', { class: 'warning' }, ago(row.left * 1000)) : ago(row.left * 1000)))))),
      h('p', { class: 'under' }, 'Serai renews them by itself in time.'))
  }

  // MARK: what one can do

  async function handOver() {
    const leader = cluster?.Servers.find(server => server.Leader)
    if (await ask({ title: 'Transfer leadership', button: 'Transfer', text: `${leader?.Name ?? 'The leader'} steps down, and an up-to-date server takes over. Writes wait for a moment.` }) === null) return
    await change(() => send('POST', 'operator/raft/transfer-leader'), 'Leadership was transferred.')
  }

  /** @param {Server} server */
  async function remove(server) {
    const text = ['It no longer counts towards the quorum. It can only come back as a new server: stop it, delete its data, and let it join again. ',
      h('b', {}, 'If it will return by itself, leave it in.')]
    if (await ask({ title: `Remove the server ${server.Name}`, text, label: `Type ${server.Name} to confirm`, wanted: server.Name, button: 'Remove server' }) === null) return
    await change(() => send('DELETE', `operator/raft/peer?id=${encodeURIComponent(server.ID)}`), `${server.Name} was removed.`)
  }

  async function change(act, done) {
    said = 'Asking…'
    draw()
    try {
      await act()
      said = done
      cluster = sorted((await get('operator/servers', signal)).value)
    } catch (error) {
      said = `Nothing was changed: ${error.status === 403 ? 'your token may not do this' : error.message}`
    }
    draw()
  }

  async function snapshot() {
    said = 'Saving…'
    draw()
    try {
      const response = await fetch(url('snapshot'), { headers: token.get() ? { 'X-Consul-Token': token.get() } : {} })
      if (!response.ok) throw new Error(response.status === 403 ? 'your token may not do this (acl = "write")' : await response.text())
      const link = h('a', { href: URL.createObjectURL(await response.blob()), download: `serai-${others ? `${datacenter}-` : ''}${new Date().toISOString().slice(0, 19).replaceAll(':', '')}.snap` })
      link.click()
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
      said = 'The snapshot was downloaded.'
    } catch (error) { said = `No snapshot: ${error.message}` }
    draw()
  }
  return page
}

/** @param {Cluster} cluster @returns {Cluster} */
const sorted = cluster => ({ ...cluster, Servers: [...cluster.Servers].sort((a, b) => a.Name.localeCompare(b.Name, 'en', { numeric: true })) })

/** The version of Serai on a node. Nothing for a node without an agent. */
const versionOf = node => node?.Meta?.['serai-version'] ?? (node?.Meta?.['consul-version'] && 'unknown')

/** One slow write makes a quiet minute slow, so two of the last three finished ones must be. @param {Server} server */
const isSlow = server => (server.Figures?.WriteMilliseconds ?? []).slice(-4, -1).filter(time => (time ?? 0) >= slow).length > 1

/** @param {Server} server */
const stateOf = server => {
  const { DiskFree: free, DiskTotal: all } = server.Figures ?? {}
  return !server.Reachable || server.Recovering ? 'critical' : !server.Healthy || isSlow(server) || free != null && all && free < all / 10 ? 'warning' : 'passing'
}

/** @param {Server} server @param {Cluster} cluster */
const role = (server, cluster) => server.Leader ? `leader, term ${count(cluster.Term)}` : !server.Reachable ? 'does not respond'
  : server.Recovering ? 'recovering lost data' : server.Voter ? 'follower' : 'non-voter, catching up'

/** How many servers may be lost, and why not more. @param {Cluster} cluster @returns {[string, string]} */
function headline(cluster) {
  const { Servers: servers, FailureTolerance: spare } = cluster
  const lost = servers.filter(server => !server.Reachable).map(server => server.Name)
  const voters = servers.filter(server => server.Voter).length
  if (!cluster.HasLeader) return ['The cluster has no leader', `Nothing can be written. ${lost.length ? `${list(lost)} ${lost.length === 1 ? 'does' : 'do'} not respond. ` : ''}${Math.floor(voters / 2) + 1} of ${voters} servers must reach each other.`]
  const can = spare === 0 ? 'can lose no server' : `can lose ${spare === 1 ? 'one server' : `${count(spare)} servers`}`
  if (lost.length) return [`${list(lost)} ${lost.length === 1 ? 'does' : 'do'} not respond`, `The cluster works, and ${can.replace('no server', 'no other server').replace('one server', 'one more')}.`]
  if (voters === 1) return [findings().length ? 'The cluster has only one server' : 'The cluster is healthy, with its only server', 'While this server is away, nothing can be read or written. Three servers can lose one.']
  const slowly = servers.filter(server => stateOf(server) === 'warning')
  const text = `The cluster ${slowly.length || findings().length ? '' : 'is healthy and '}${can}`
  if (!slowly.length) return [text, `${many(voters, 'server')} vote. ${Math.floor(voters / 2) + 1} of them must agree on each write.`]
  /** @param {Server[]} all @param {string} one @param {string} more */
  const say = (all, one, more) => all.length > 0 && `${list(all.map(server => server.Name))} ${all.length === 1 ? one : more}.`
  const tardy = slowly.filter(isSlow)
  return [text, [say(tardy, 'writes slowly', 'write slowly'), say(slowly.filter(server => !server.Healthy), 'is behind', 'are behind'),
    say(slowly.filter(server => server.Healthy && !isSlow(server)), 'is low on disk space', 'are low on disk space'),
    tardy.length > 0 && spare > 0 && 'Once another server is gone, writes may have to wait for it.'].filter(Boolean).join(' ')]
}

const ms = time => `${time < 10 ? time.toFixed(1) : Math.round(time)} ms`
const large = bytes => `${(bytes / 1e9).toFixed(bytes < 1e10 ? 1 : 0)} GB`

/** "41 ms", "12 s", "41 days" */
function ago(time) {
  if (time < 1000) return `${Math.round(time)} ms`
  if (time < 60_000) return `${Math.round(time / 1000)} s`
  if (time < 3600_000) return `${Math.round(time / 60_000)} min`
  const hours = time / 3600_000
  return hours < 48 ? `${Math.round(hours)} hours` : hours < 24 * 730 ? `${count(Math.round(hours / 24))} days` : `${Math.floor(hours / 24 / 365)} years`
}
