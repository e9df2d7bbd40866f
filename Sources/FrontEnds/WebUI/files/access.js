// Access: who one is, what a token may do, and all tokens, policies and roles.

import { follow, get, token } from './api.js'
import { count, h, list, many, patch } from './dom.js'
import { tryRight } from './explain.js'
import { one } from './grants.js'
import { to } from './places.js'
import { contents, nameOf, until } from './tokens.js'

const most = 200
const lists = { tokens: 'Tokens', policies: 'Policies', roles: 'Roles', 'auth-methods': 'Auth methods' }
const isOn = document.documentElement.dataset.access === 'on'

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 * @param {{name?: string, section?: string}} place
 */
export function open(main, signal, { name, section = 'tokens' }) {
  if (!isOn) return off(main)
  const kind = section in lists ? section : 'tokens'
  const isWays = kind === 'auth-methods'
  if (name !== undefined && !isWays) return one(main, signal, kind, name)
  /** @type {any[]|undefined} */
  let rows, tokens, refusal, self
  /** When tokens were last used, and the rules of auth methods. @type {any} */
  let uses, rules
  const query = h('input', { type: 'search', id: 'search', 'aria-label': `Search ${kind}`, placeholder: 'Name, policy or role', autocomplete: 'off', oninput: draw })
  if (isWays && name) query.value = name
  const about = h('p', {}), table = h('div', {}), tools = h('div', { class: 'tools' })
  const trial = tryRight(signal, '', token.get() ? 'your token' : 'everybody')
  patch(main, h('div', { class: 'access' },
    h('header', { class: 'title' }, h('div', {}, h('h1', {}, 'Who may do what'), about),
      tools),
    trial,
    h('section', { 'aria-labelledby': 'all' },
      h('header', {}, h('h2', { id: 'all', class: 'hidden' }, lists[kind]),
        h('nav', { class: 'chips', 'aria-label': 'Lists' }, Object.keys(lists).map(one => h('a', { href: to(`acls/${one}`), 'aria-current': one === kind ? 'page' : null }, lists[one]))), query), table)))

  if (token.get()) get('acl/token/self', signal).then(({ value }) => { self = value; draw() }, () => {})
  follow(`acl/${kind}`, value => { rows = value; refusal = undefined; draw() }, signal, error => { refusal = error; draw() }, 10)
  // Policies and roles say how many tokens have them.
  if (kind === 'policies' || kind === 'roles') follow('acl/tokens', value => { tokens = value; draw() }, signal, () => {}, 10)
  if (kind === 'tokens') get('internal/acl/unused?days=1', signal).then(({ value }) => { uses = value; draw() }, () => {})
  if (isWays) follow('acl/binding-rules', value => { rules = value; draw() }, signal, () => {}, 10)

  function draw() {
    if (signal.aborted) return
    patch(about, !token.get() ? 'You have no token, so you may do what everybody may.' : self
      && ['You are ', h('a', { href: to('acls/tokens', self.AccessorID) }, nameOf(self)), `${self.ExpirationTime ? ` until ${until(self.ExpirationTime)}` : ''}. Your token has ${list(contents(self)) || 'no policy'}.`])
    patch(tools, rows && !refusal && !isWays && h('a', { class: 'button', href: to(`acls/${kind}`, 'create') }, `New ${{ tokens: 'token', policies: 'policy', roles: 'role' }[kind]}…`),
      token.get() && h('button', { type: 'button', class: 'plain leave', onclick: () => document.getElementById('who').click() }, 'Log out'))
    if (refusal) return patch(table, h('p', { class: 'dim' }, refusal.status === 403 ? `Viewing ${isWays ? 'auth methods' : kind} needs the permission acl:read.` : refusal.message))
    if (!rows) return
    const text = query.value.trim().toLowerCase()
    const shown = rows.filter(row => !text || [row.Name, row.DisplayName, row.Description, row.AccessorID, ...contents(row)].some(part => part?.toLowerCase().includes(text)))
      .sort((a, b) => label(a).localeCompare(label(b)))
    const head = (...names) => h('thead', {}, h('tr', {}, names.map(([text, type]) => h('th', { scope: 'col', class: type }, text))))
    const used = id => tokens?.filter(one => [...one.Policies ?? [], ...one.Roles ?? []].some(link => link.ID === id)).length
    patch(table,
      shown.length > 0 && isWays && ways(shown),
      shown.length > 0 && !isWays && h('table', { class: 'grants', key: kind },
        kind === 'tokens' ? head(['Token'], ['Grants'], ['Expires', 'most'], ['Last used', 'wide'], ['Created', 'num wide']) : head(['Name'], [kind === 'roles' ? 'Grants' : 'Description'], ['Tokens', 'num']),
        h('tbody', {}, shown.slice(0, most).map(row => h('tr', { key: row.AccessorID ?? row.ID },
          h('td', {}, h('a', { href: to(`acls/${kind}`, row.AccessorID ?? row.ID) }, label(row))),
          h('td', {}, kind === 'policies' ? h('span', { class: 'dim' }, row.Description) : list(contents(row)) || h('span', { class: 'dim' }, 'nothing')),
          kind === 'tokens' ? [h('td', { class: 'most' }, row.ExpirationTime ? until(row.ExpirationTime) : h('span', { class: 'dim' }, 'never')),
            h('td', { class: 'wide dim' }, lastUse(row)),
            h('td', { class: 'num wide dim' }, new Date(row.CreateTime).getFullYear() > 2000 && new Date(row.CreateTime).toLocaleDateString('en-GB', { day: 'numeric', month: 'short', year: 'numeric' }))]
          : h('td', { class: 'num' }, used(row.ID)))))),
      shown.length > most && h('p', { class: 'under' }, `${count(shown.length - most)} more: search for a name.`),
      !shown.length && h('p', { class: 'dim' }, rows.length ? `None of ${many(rows.length, 'entry').replace('entrys', 'entries')} matches.` : isWays ? ['None yet, so people need a token. ', h('code', {}, 'serai acl auth-method create -type oidc …'), ' creates one.'] : 'None yet.'))
  }

  /** The servers remember the hour of each token's last use, for as long as they record it. */
  function lastUse(row) {
    const unused = uses?.Tokens.find(one => one.AccessorID === row.AccessorID)
    const day = text => new Date(text).toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })
    return !uses ? '' : !unused ? 'today' : unused.LastUse ? day(unused.LastUse) : `not since ${day(uses.RecordedSince)}`
  }

  /** Auth methods with what their rules give. */
  const ways = shown => h('table', { class: 'grants', key: kind }, h('thead', {}, h('tr', {}, ['Name', 'Grants', 'Tokens'].map((text, place) => h('th', { scope: 'col', class: place === 2 ? 'num' : null }, text)))),
    h('tbody', {}, shown.map(row => {
      const own = rules?.filter(rule => rule.AuthMethod === row.Name) ?? []
      return h('tr', { key: row.Name }, h('td', {}, h('b', {}, row.DisplayName || row.Name), h('span', { class: 'dim' }, ` ${row.DisplayName ? `${row.Name}, ` : ''}${row.Type}`)),
        h('td', {}, own.length ? h('ul', {}, own.map(rule => h('li', {}, `${rule.BindType} ${rule.BindName}`, rule.Selector && [' if ', h('code', {}, rule.Selector)]))) : rules && h('span', { class: 'dim' }, 'nothing, so nobody can log in')),
        h('td', { class: 'num' }, count(row.TokenCount)))
    })))
  const label = row => kind === 'tokens' ? nameOf(row) : row.Name

  return { title: 'Access', draw() {} }
}

function off(main) {
  patch(main, h('header', { class: 'title' }, h('div', {}, h('h1', {}, 'Everybody may do everything'),
    h('p', {}, 'Access control is off: whoever reaches this address may read and change all that the pages show.'))),
  h('section', { class: 'steps' }, h('h2', {}, 'Turn it on'),
    h('p', {}, 'Put this into the configuration of every server and agent, and restart the servers one after another, then the agents:'),
    h('pre', { class: 'out' }, 'acl {\n  enabled        = true\n  default_policy = "allow"\n}'),
    h('p', {}, 'Then create the first token:'), h('pre', { class: 'out' }, 'serai acl bootstrap'),
    h('p', {}, 'Everything still works without a token. Give tokens to all programs and services, and then set ', h('code', {}, 'default_policy = "deny"'), '.')))
  return { title: 'Access', draw() {} }
}
