// One token, policy or role: what it allows, and how to change or make it.

import { get, token } from './api.js'
import { count, h, list, many, patch } from './dom.js'
import { tryRight } from './explain.js'
import { send } from './intentions.js'
import { to } from './places.js'
import { contents, nameOf, secretOf, until } from './tokens.js'

const single = { tokens: 'token', policies: 'policy', roles: 'role' }
/** These belong to the program, and nobody can change them. */
const isFixed = id => id.startsWith('00000000-0000-0000-0000-0000000000')
const ends = { '': 'never', '1h': 'in an hour', '8h': 'in 8 hours', '24h': 'in a day', '720h': 'in 30 days' }

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 * @param {string} kind
 * @param {string} id `create` for a new one
 */
export function one(main, signal, kind, id) {
  const page = { title: `Access: ${single[kind]}`, draw() {} }
  const isNew = id === 'create'
  const about = h('p', {}), headline = h('h1', {}, isNew ? `New ${single[kind]}` : ''), tools = h('div', { class: 'tools' })
  const body = h('div', { class: 'grant' }, h('p', { class: 'dim' }, 'Reading…')), told = h('div', { role: 'status' })
  patch(main, h('nav', { class: 'path', 'aria-label': 'Above this page' }, h('a', { href: to(`acls/${kind}`) }, { tokens: 'Tokens', policies: 'Policies', roles: 'Roles' }[kind])),
    h('header', { class: 'title' }, h('div', {}, headline, about), tools), told, body)
  const path = `acl/${single[kind]}`
  /** @type {any} */
  let row

  read()
  async function read() {
    try {
      if (!isNew) {
        const isOwn = kind === 'tokens' && id === (await get('acl/token/self', signal).catch(() => null))?.value.AccessorID
        row = (await get(isOwn ? `${path}/self?expanded=true` : `${path}/${encodeURIComponent(id)}${kind === 'tokens' ? '?expanded=true' : ''}`, signal)).value
      }
    } catch (error) {
      if (signal.aborted) return
      headline.textContent = error.status === 404 ? `There is no such ${single[kind]}` : 'Permission denied'
      return patch(body, h('p', { class: 'dim' }, error.status === 404 ? 'Somebody may have deleted it.' : error.message))
    }
    if (signal.aborted) return
    headline.textContent = isNew ? headline.textContent : kind === 'tokens' ? nameOf(row) : row.Name
    if (kind === 'tokens' && !isNew) drawToken()
    else if (kind === 'policies') drawPolicy()
    else drawForm()
    if (!isNew && !isFixed(id)) patch(tools, kind === 'tokens' && !/hidden/.test(row.SecretID) && h('button', { type: 'button', onclick: showSecret }, 'Show the secret'), deletion())
  }

  const say = (...text) => patch(told, h('p', { class: 'note' }, ...text))
  const showSecret = () => say('Anyone with this secret has all permissions of the token. ', secretOf(row.SecretID))

  /** Asks first, and says what follows. */
  function deletion() {
    const ask = h('button', { type: 'button', writes: true, onclick: async () => {
      const users = kind === 'tokens' ? '' : await get('acl/tokens', signal).then(({ value }) => many(value.filter(uses).length, 'token'), () => 'its tokens')
      say(kind === 'tokens' ? 'Whoever uses this token is refused from then on. This can’t be undone. ' : `It is taken from ${users}. This can’t be undone. `,
        h('button', { type: 'button', writes: true, onclick: async () => {
          try {
            await send('DELETE', `${path}/${encodeURIComponent(id)}`)
            patch(tools)
            patch(body)
            say('Deleted. ', h('a', { href: to(`acls/${kind}`) }, 'Back to the list'))
          } catch (error) { say(`Not deleted: ${error.message}`) }
        } }, `Delete the ${single[kind]}`), ' ', h('button', { type: 'button', onclick: () => { patch(told); ask.focus() } }, 'Cancel'))
      told.querySelector('button').focus()
    } }, 'Delete…')
    return ask
  }
  const uses = other => [...other.Policies ?? [], ...other.Roles ?? []].some(link => link.ID === id)

  // MARK: a token

  function drawToken() {
    const roles = row.ExpandedRoles ?? [], policies = row.ExpandedPolicies ?? []
    const from = policy => roles.filter(role => role.Policies?.some(link => link.ID === policy.ID)).map(role => role.Name)
    const made = new Date(row.CreateTime)
    patch(about, `AccessorID `, h('code', {}, row.AccessorID), made.getFullYear() > 2000 && `, created ${until(row.CreateTime)}`, row.ExpirationTime && `, expires ${until(row.ExpirationTime)}`, '.')
    patch(body, tryRight(signal, row.AccessorID, nameOf(row)),
      h('section', { 'aria-labelledby': 'rules', key: 'rules' }, h('header', {}, h('h2', { id: 'rules' }, 'Its rules')),
        !policies.length && h('p', { class: 'dim' }, 'None, so only the default policy counts.'),
        policies.map(policy => {
          const isMade = policy.Name.startsWith('synthetic-policy-'), roles = from(policy)
          return h('article', {}, h('h3', {}, isMade ? policy.Description.replace('synthetic policy for ', '') : h('a', { href: to('acls/policies', policy.ID) }, policy.Name),
            roles.length > 0 && h('span', { class: 'dim' }, ` by the role ${list(roles)}`)), h('pre', { class: 'out' }, policy.Rules.trim() || 'no rule'))
        })))
  }

  // MARK: a policy

  function drawPolicy() {
    const isLocked = !isNew && isFixed(id)
    const name = h('input', { name: 'name', required: true, autocomplete: 'off', spellcheck: 'false' })
    const description = h('input', { name: 'description', autocomplete: 'off' })
    const rules = h('textarea', { name: 'rules', rows: 14, spellcheck: 'false', class: 'mono', readonly: isLocked, placeholder: 'key_prefix "web/" { policy = "write" }' })
    Object.assign(name, { value: row?.Name ?? '' })
    Object.assign(description, { value: row?.Description ?? '' })
    Object.assign(rules, { value: row?.Rules.trim() ?? '' })
    patch(about, row?.Description)
    const form = (...fields) => h('form', { class: 'fields', onsubmit: event => {
      event.preventDefault()
      save({ Name: name.value.trim(), Description: description.value.trim(), Rules: rules.value })
    } }, fields)
    patch(body, form(h('label', {}, 'Name', name), h('label', {}, 'Description', description), h('label', {}, 'Rules', rules),
      !isLocked && h('div', { class: 'buttons' }, h('button', { class: 'main', writes: true }, isNew ? 'Create the policy' : 'Save the policy'))))
    if (!isNew) users()
  }

  async function users() {
    const found = (await get('acl/tokens', signal).catch(() => null))?.value.filter(uses)
    if (!found || signal.aborted) return
    body.append(h('section', {}, h('header', {}, h('h2', {}, many(found.length, 'token'))), h('ul', { class: 'users' }, found.slice(0, 50).map(one => h('li', {}, h('a', { href: to('acls/tokens', one.AccessorID) }, nameOf(one))))),
      found.length > 50 && h('p', { class: 'under' }, `${count(found.length - 50)} more.`)))
  }

  // MARK: new tokens, and roles

  async function drawForm() {
    const lists = await Promise.all(['policies', 'roles'].map(name => get(`acl/${name}`, signal).then(({ value }) => value, () => [])))
    if (signal.aborted) return
    const name = h('input', { name: 'name', required: true, autocomplete: 'off' })
    name.value = (kind === 'roles' ? row?.Name : row?.Description) ?? ''
    const services = h('input', { name: 'services', autocomplete: 'off', spellcheck: 'false', placeholder: 'web, api' })
    services.value = (row?.ServiceIdentities ?? []).map(one => one.ServiceName).join(', ')
    const end = h('select', { name: 'ends' }, Object.entries(ends).map(([value, text]) => h('option', { value }, text)))
    const has = (one, links = []) => links.some(link => link.ID === one.ID)
    const choices = (legend, all, field) => all.length > 0 && h('fieldset', { name: field }, h('legend', {}, legend), h('div', { class: 'choices' }, all.map(one => h('label', { class: 'choice' },
      h('input', { type: 'checkbox', value: one.ID, checked: has(one, row?.[field]) }), one.Name, one.Description && h('span', { class: 'dim' }, one.Description)))))
    const chosen = field => [...body.querySelectorAll(`[name="${field}"] input:checked`)].map(input => ({ ID: input.value }))
    patch(about, isNew ? '' : row.Description)
    patch(body, h('form', { class: 'fields', onsubmit: event => {
      event.preventDefault()
      const ServiceIdentities = services.value.split(/[\s,]+/).filter(Boolean).map(ServiceName => ({ ServiceName }))
      const Policies = chosen('Policies')
      if (kind === 'roles') save({ ...row, Name: name.value.trim(), Policies, ServiceIdentities })
      else save({ Description: name.value.trim(), Policies, Roles: chosen('Roles'), ServiceIdentities, ...end.value && { ExpirationTTL: end.value } })
    } },
    h('label', {}, kind === 'roles' ? 'Name' : 'Who or what uses it', name),
    choices('Policies', lists[0], 'Policies'), kind === 'tokens' && choices('Roles', lists[1], 'Roles'),
    h('label', {}, 'Services that it registers, with their sidecars', services), kind === 'tokens' && h('label', {}, 'Expires', end),
    h('div', { class: 'buttons' }, h('button', { class: 'main', writes: true }, isNew ? `Create the ${single[kind]}` : 'Save the role'))))
    if (!isNew) users()
  }

  /** The API can't compare and set these, so the page looks before it writes. */
  async function save(value) {
    try {
      if (!isNew && (await get(`${path}/${encodeURIComponent(id)}`, signal)).value.ModifyIndex !== row.ModifyIndex) {
        return say('Not saved: somebody else has changed it meanwhile. Copy what you typed, and load the page again.')
      }
      const saved = await send('PUT', isNew ? path : `${path}/${encodeURIComponent(id)}`, value)
      if (kind === 'tokens') {
        headline.textContent = nameOf(saved)
        patch(body)
        say('The token was created. Its secret: ', secretOf(saved.SecretID), h('p', {}, `It may do what ${list(contents(saved)) || 'the default policy'} allows. `, h('a', { href: to('acls/tokens', saved.AccessorID) }, 'Open it')))
        told.querySelector('button').focus()
      } else if (isNew) {
        patch(body)
        say('Made. ', h('a', { href: to(`acls/${kind}`, saved.ID) }, saved.Name))
      } else {
        row = { ...row, ...saved }
        headline.textContent = saved.Name
        say('Saved.')
      }
    } catch (error) { say(`Not saved: ${error.message}`) }
  }
  return page
}
