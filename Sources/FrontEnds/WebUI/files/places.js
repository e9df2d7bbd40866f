// The addresses of pages. They are Consul's where Consul has the same page.

/** `home` is the datacenter of this agent. `others` has the linked ones, with spaces between them. */
export const { path, datacenter: home, others } = document.documentElement.dataset

/** The pages and what Consul calls them. Its sections of a service are sections of our page. */
const older = { overview: 'now', license: 'now', intentions: 'mesh' }

/** A login at an identity provider ends on the page where it began. */
const first = location.pathname === `${path}oidc/callback` ? new URL(JSON.parse(sessionStorage.getItem('serai-login'))?.address ?? path, location.href) : location

/** All requests go there. A switch loads the document again, so nothing of one datacenter is left under the name of another. */
export const datacenter = others ? read(first.pathname, first.hash).datacenter : home
export const isFar = datacenter !== home

/** A key of the tab's storage. Each datacenter has its own login and drafts. @param {string} key */
export const own = key => isFar ? `${key} ${datacenter}` : key

/**
 * Reads an address. What does not exist here leads to the nearest page that does.
 * @param {string} pathname
 * @param {string} [hash]
 * @returns {{page: 'now'|'services'|'service'|'nodes'|'node'|'mesh'|'calls'|'keys'|'cluster'|'access', name?: string, section?: string, instance?: {node: string, id: string}, pair?: string[],
 *   datacenter: string}}
 */
export function read(pathname, hash = '') {
  // Before version 1.2, Consul had the address behind a #.
  const text = hash.startsWith('#/') ? hash.slice(2) : pathname.slice(path.length)
  let parts = text.split('/').filter(part => part !== '').map(decode)
  // Namespaces and partitions of Consul Enterprise: /ui/_default/~default/dc1/…
  while (/^[_~]/.test(parts[0] ?? '')) parts = parts.slice(1)
  const [place = home, page = 'now', name, ...rest] = parts
  if (page === 'services' && name !== undefined) {
    // …/services/NAME/instances/NODE/ID, and …/services/NAME/NODE/ID in older versions of Consul.
    const instance = rest[0] === 'instances' ? rest.slice(1) : rest
    if (instance.length > 1) return { page: 'service', name, section: 'instance', instance: { node: instance[0], id: instance[1] }, datacenter: place }
    return { page: 'service', name, section: rest[0], datacenter: place }
  }
  if (page === 'services' || page === 'calls') return { page, datacenter: place }
  if (page === 'nodes') return name === undefined ? { page, datacenter: place } : { page: 'node', name, section: rest[0], datacenter: place }
  if (page === 'kv') return { page: 'keys', ...readKey(text.replace(/^.*?(^|\/)kv(\/|$)/, '')), datacenter: place }
  if (page === 'cluster' || page === 'peers' || page === 'overview' && name === 'server-status') return { page: 'cluster', datacenter: place }
  if (page === 'acls') return { page: 'access', section: name, name: rest[0], datacenter: place }
  if (page === 'intentions' && name?.includes(':')) return { page: 'mesh', pair: pairOf(name), datacenter: place }
  return { page: older[page] ?? 'now', datacenter: place }
}

/** Consul names an intention by source and destination, each with its namespace and in some versions with its partition. */
function pairOf(id) {
  const parts = id.split(':')
  if (parts[0] === 'peer' && parts.length === 7) return [`peer:${parts[1]}/${parts[3]}`, parts[6]]
  return [parts[parts.length / 2 - 1] ?? '', parts[parts.length - 1]]
}

/** Consul's addresses end with what to do with the key, which may have empty parts. */
function readKey(rest) {
  const [, before, action] = rest.match(/^(|.*\/)(edit|create)$/) ?? []
  if (action === 'edit') return { name: decode(before.slice(0, -1)) }
  return action ? { name: decode(before), section: 'create' } : { name: decode(rest) }
}

function decode(part) {
  try { return decodeURIComponent(part) } catch { return part }
}

/** @param {string} page @param {string} [name] */
export const to = (page, name) =>
  `${path}${encodeURIComponent(datacenter)}/${page}${name === undefined ? '' : `/${encodeURIComponent(name)}`}`

export const toService = name => to('services', name)

export const toInstance = (name, node, id) => `${toService(name)}/instances/${encodeURIComponent(node)}/${encodeURIComponent(id)}`

/** The source of an intention, as the API takes it. */
export const sourceOf = (name, peer) => peer ? `peer:${peer}/${name}` : name

export const toNode = name => to('nodes', name)

/** The address of a key, or of a folder, which ends with a slash. */
export function toKey(key) {
  const parts = key.split('/')
  // Browsers resolve these parts themselves.
  const text = parts.some(part => part === '.' || part === '..') ? encodeURIComponent(key) : parts.map(encodeURIComponent).join('/')
  return `${to('kv')}/${text}${/(^|\/)(edit|create)$/.test(key) ? '/edit' : ''}`
}
