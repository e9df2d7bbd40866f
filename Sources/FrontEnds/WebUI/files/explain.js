// "Try a right": may a token do something, and which rule of which policy says so?

import { h, patch } from './dom.js'
import { send } from './intentions.js'
import { to } from './places.js'

/** Resources that have names, and those that do not. */
const named = ['key', 'service', 'node', 'intention', 'session', 'agent', 'event', 'query'], single = ['operator', 'mesh', 'acl', 'keyring']
const refusal = /lacks permission '(\w+):(\w+)'(?: on "(.*?)"$)?/

/** A link to the rule that refused something. Nothing for other errors. @param {string} message */
export function why(message) {
  const [text, resource, access, name] = refusal.exec(message) ?? []
  return text && h('a', { href: `${to('acls/tokens')}?${new URLSearchParams({ right: `${resource}:${access}`, ...name && { name } })}` }, 'Why?')
}

/**
 * @param {AbortSignal} signal
 * @param {string} accessor "" for the token of this tab
 * @param {string} who its name in sentences
 */
export function tryRight(signal, accessor, who) {
  const address = new URLSearchParams(location.search)
  const [kind, wanted] = (address.get('right') ?? '').split(':')
  const select = (label, names, value, key) => {
    const control = h('select', { 'aria-label': label, oninput: ask, key }, names.map(name => h('option', {}, name)))
    if (names.includes(value)) control.value = value
    return control
  }
  const access = select('Access', ['read', 'write', 'list'], wanted, 'access')
  const resource = select('Resource', [...named, ...single], kind, 'resource')
  const name = h('input', { id: 'right', autocomplete: 'off', spellcheck: 'false', placeholder: 'its name, or the text of a refusal', 'aria-label': 'Name', oninput: ask })
  name.value = address.get('name') ?? ''
  const result = h('div', { class: 'answer', role: 'status' })
  let later, number = 0

  function ask() {
    // The text of a refused request says all that there is to ask.
    const [text, resourceName, accessName, object = ''] = refusal.exec(name.value.trim()) ?? []
    if (text) Object.assign(resource, { value: resourceName }), Object.assign(access, { value: accessName }), name.value = object
    clearTimeout(later)
    later = setTimeout(explain, 150)
  }

  async function explain() {
    name.hidden = single.includes(resource.value)
    // Only keys can be listed.
    access.lastElementChild.hidden = resource.value !== 'key'
    if (access.value === 'list' && resource.value !== 'key') access.value = 'read'
    const Segment = name.hidden ? '' : name.value.trim(), mine = ++number
    if (!name.hidden && !Segment) return patch(result)
    const query = new URLSearchParams({ right: `${resource.value}:${access.value}`, ...Segment && { name: Segment } })
    history.replaceState(history.state, '', `${location.pathname}?${query}`)
    let answer, problem
    try {
      answer = await send('POST', 'internal/acl/explain', { AccessorID: accessor, Resource: resource.value, Access: access.value, Segment })
    } catch (error) { problem = error }
    if (mine !== number || signal.aborted) return
    if (problem) return patch(result, h('p', {}, 'No response: ', problem.message))
    const { Allow, Reason, Deciding, Others, Remedy } = answer
    const rule = (one, note, decides) => h('li', { class: decides ? 'decides' : null }, h('div', {}, h('b', {}, one.Policy), one.Role && ` of the role ${one.Role}`, h('pre', {}, one.Rule.trim())), h('span', {}, note))
    patch(result,
      h('p', {}, h('b', {}, Allow ? 'Yes' : 'No'), `, ${who} may ${Allow ? '' : 'not '}${access.value} `, name.hidden ? { acl: 'access control' }[resource.value] ?? `the ${resource.value} settings` : [`the ${resource.value} `, h('b', {}, Segment)], '.'),
      Reason && h('p', { class: 'why' }, Reason),
      h('ol', { class: 'deciding' }, Deciding && rule(Deciding, 'decides', true), Others.map(one => rule(one, 'lower precedence'))),
      Remedy && h('details', {}, h('summary', {}, `What would ${Allow ? 'refuse' : 'allow'} it`), h('pre', { class: 'out' }, Remedy.trim())))
  }

  if (name.value || single.includes(resource.value)) explain()
  return h('section', { 'aria-labelledby': 'try', key: 'try' }, h('header', {}, h('h2', { id: 'try' }, 'Try a permission')),
    h('form', { class: 'right', onsubmit: event => { event.preventDefault(); explain() } }, h('span', {}, `May ${who}`), access, resource, name), result)
}
