// One instance of a service: each check with its words, and how it was registered.

import { send } from './api.js'
import { ask } from './dialog.js'
import { h, sign } from './dom.js'
import { stateOfChecks } from './health.js'
import { toNode, toService } from './places.js'

/**
 * @param {string} name of the service
 * @param {{node: string, id: string, checks: any[], service: any, sidecars: any[]}|undefined} one nothing if it is not there any more
 * @param {{node: string, id: string}} wanted
 */
export function detail(name, one, wanted) {
  const head = h('header', {}, h('h2', { id: 'instance' }, wanted.id === name ? 'On ' : `${wanted.id} on `, h('a', { class: 'name', href: toNode(wanted.node) }, wanted.node)),
    h('a', { href: toService(name) }, 'All instances'))
  const section = (...children) => h('section', { 'aria-labelledby': 'instance', key: 'instance' }, head, children)
  if (!one) return section(h('p', {}, 'This instance is not there any more. It was deregistered, or its node was.'))
  const { service, sidecars } = one
  const proxies = sidecars.map(other => other.Service.Proxy ?? {})
  const fact = (term, values) => values.length > 0 && h('div', { key: term }, h('dt', {}, term), h('dd', {}, values.map((value, place) => [place > 0 && ', ', value])))
  const addresses = Object.entries(service.TaggedAddresses ?? {}).map(([tag, { Address, Port }]) => `${tag} ${Address}:${Port}`)
  return section(
    one.checks.length ? h('ul', { class: 'checks' }, one.checks.map(check => h('li', { key: `${check.ServiceID} ${check.CheckID}` },
      sign(stateOfChecks([check])), h('div', {}, h('b', {}, check.Name || check.CheckID), check.Output && h('pre', { class: 'out' }, check.Output.trim().slice(0, 4000))))))
    : h('p', { class: 'dim' }, 'It has no check, so it always counts as passing.'),
    h('dl', { class: 'about' }, fact('Addresses', addresses), fact('Tags', service.Tags ?? []),
      fact('Metadata', Object.entries(service.Meta ?? {}).map(([key, value]) => `${key} = ${value}`)),
      fact('Calls', proxies.flatMap(proxy => proxy.Upstreams ?? []).map(one => [one.DestinationPeer ? `peer:${one.DestinationPeer}/${one.DestinationName}` : h('a', { href: toService(one.DestinationName) }, one.DestinationName), one.LocalBindPort ? ` at port ${one.LocalBindPort}` : ''])),
      fact('Exposed paths', proxies.flatMap(proxy => proxy.Expose?.Paths ?? []).map(one => `${one.Path} at port ${one.ListenerPort}`))),
    h('div', { class: 'tools', key: `${wanted.node} ${wanted.id}` }, h('button', { type: 'button', writes: true, onclick: () => remove(wanted) }, 'Remove instance…')))
}

/** @param {{node: string, id: string}} instance */
async function remove({ node, id }) {
  const text = 'Its agent deregisters it within a few seconds, with its checks and its sidecar. Its program keeps running, and may register again.'
  if (await ask({ title: `Remove ${id} from ${node}`, text, label: `Type ${id} to confirm`, wanted: id, button: 'Remove instance' }) === null) return
  try {
    const { value } = await send('PUT', 'catalog/remove', JSON.stringify({ Node: node, ServiceID: id }))
    if (value.Pending) await ask({ title: `The agent of ${node} has failed`, text: `It deregisters ${id} when it returns, unless one of its files defines it.`, button: 'Close' })
  } catch (error) {
    await ask({ title: 'The removal has failed', text: error.message, button: 'Close' })
  }
}
