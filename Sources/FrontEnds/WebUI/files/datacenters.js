// The switch between datacenters, and the links to them. A cluster without links never loads this.

import { follow, get } from './api.js'
import { count, h, many, patch, sign } from './dom.js'
import { datacenter, home, isFar, others, path, to } from './places.js'

/**
 * @typedef {{Name: string, State: string, Primary: boolean, Servers: {Alive: boolean}[], RoundTripMs?: number, LastError: string,
 *   Warnings: string[], Copy?: {State: string, AgeMs?: number, Reason: string}}} Link
 */

/** @param {string} name @param {string} page */
const pageIn = (name, page) => `${path}${encodeURIComponent(name)}/${page}`
/** "acls/tokens" for a link of the bar. @param {Element|null} link */
const pageOf = link => link?.getAttribute('href').slice(path.length).replace(/^[^/]+./, '') ?? 'now'

/** Adds the switch to the bar. Resolves when the chosen datacenter has responded. @param {HTMLElement} main */
export async function arrive(main) {
  for (const link of document.querySelectorAll('.top .home, [data-page]')) link.setAttribute('href', to(pageOf(link)))
  const names = [...new Set([home, ...others.split(' ').sort(), datacenter])]
  const choice = h('select', { id: 'datacenter', 'aria-label': 'Datacenter', autocomplete: 'off', oninput: () => {
    const address = pageIn(choice.value, pageOf(document.querySelector('[data-page][aria-current]')))
    // The reader may stay because of an unsaved key, or come back to this page.
    choice.value = datacenter
    location.assign(address)
  } }, names.map(name => h('option', { value: name, selected: name === datacenter }, name)))
  document.querySelector('.top .home span').remove()
  document.querySelector('.top .home').after(choice)
  if (!isFar) return
  document.title = `Serai ${datacenter}`
  document.documentElement.dataset.access = await accessControl(main)
  document.getElementById('notes').before(h('aside', { id: 'far', class: 'notes dim small', 'aria-label': 'Datacenter' },
    `This is ${datacenter}, through an agent of ${home}. For serai doctor and numbers of requests, open an agent of ${datacenter}. Commands need `,
    h('code', {}, `-datacenter=${datacenter}`), '.'))
}

/** Whether it is on there. Asks until the datacenter responds. @param {HTMLElement} main @returns {Promise<'on'|'off'>} */
async function accessControl(main) {
  patch(main, h('p', { class: 'dim' }, `Asking ${datacenter}…`))
  for (;;) {
    try {
      await get('internal/ui/login-methods', undefined, '')
      return 'on'
    } catch (error) {
      if (error.status === 401) return 'off'
      // The 401 needs no leader, and the pages show what they can without one.
      if (error.message.startsWith('No cluster leader')) return 'on'
      patch(main, h('header', { class: 'title', role: 'alert' }, h('div', {}, h('h1', {}, `${datacenter} can't be reached`),
        h('p', {}, 'Trying again. ', h('a', { href: pageIn(home, 'cluster') }, `See the links of ${home}`), '.'))),
      h('pre', { class: 'out' }, error.status ? error.message : 'This agent does not respond.'))
    }
    do await new Promise(done => setTimeout(done, 3000)); while (document.hidden)
  }
}

const signs = { active: 'passing', leaderless: 'warning', failing: 'critical', suspended: 'maintenance' }

/** @param {string} state */
const wire = state => h('svg', { class: 'wires', viewBox: '0 0 72 10', width: 72, height: 10, 'stroke-width': 2, 'aria-hidden': 'true' },
  h('path', { d: 'M12 5a3 3 0 0 0-6 0a3 3 0 0 0 6 0M60 5a3 3 0 0 0 6 0a3 3 0 0 0-6 0' }),
  h('path', { d: 'M12 5H60', class: state === 'failing' && 'bad', 'stroke-dasharray': state !== 'active' && '3 3' }))

/** @param {Link} link */
function row({ Name: name, State: state, Servers: servers, RoundTripMs: time, LastError: error, Warnings: warnings }) {
  const problems = [error, ...warnings].filter(Boolean)
  return h('tr', { key: name },
    h('td', {}, sign(state === 'active' && problems.length ? 'warning' : signs[state] ?? 'unknown')),
    h('td', {}, datacenter, wire(state), h('a', { href: pageIn(name, 'cluster') }, name), problems.map(text => h('small', {}, text))),
    h('td', {}, state),
    h('td', { class: 'num wide' }, `${servers.filter(server => server.Alive).length} of ${servers.length}`),
    h('td', { class: 'num' }, time == null ? h('span', { class: 'dim' }, '?') : `${time < 10 ? time.toFixed(1) : count(Math.round(time))} ms`))
}

/** @param {Link['Copy']} copy */
const copyLine = ({ State: state, AgeMs: age, Reason: reason }) => h('p', {}, sign(state === 'current' ? 'passing' : 'warning'),
  ` The copy of tokens and config entries is ${state}${age == null ? '' : `, ${count(Math.round(age / 1000))} s old`}${reason && `: ${reason}`}.`)

/** Follows the links as the chosen datacenter sees them. Returns what draws them. @param {AbortSignal} signal @param {() => void} changed */
export function followLinks(signal, changed) {
  /** The chosen datacenter is the first. @type {Link[]} */
  let all = []
  let refusal = ''
  follow('operator/datacenters', value => { all = value; changed() }, signal, error => { refusal = error.message; changed() }, 5, 5)
  return () => {
    const links = all.slice(1).sort((a, b) => a.Name.localeCompare(b.Name, 'en', { numeric: true })), primary = all.find(one => one.Primary)
    return (refusal || links.length > 0) && h('section', { 'aria-labelledby': 'datacenters', key: 'datacenters' },
      h('header', {}, h('h2', { id: 'datacenters' }, 'Datacenters'), primary && h('span', { class: 'dim small' }, `${many(links.length, 'link')}, ${primary.Name} is the primary`)),
      refusal ? h('p', {}, refusal) : h('table', { class: 'servers' },
        h('thead', {}, h('tr', {}, h('th', { class: 'state', scope: 'col' }, h('span', { class: 'hidden' }, 'Health')), h('th', { scope: 'col' }, 'Link'),
          h('th', { scope: 'col' }, 'State'), h('th', { class: 'num wide', scope: 'col' }, 'Servers alive'), h('th', { class: 'num', scope: 'col' }, 'Round trip'))),
        h('tbody', {}, links.map(row))),
      !refusal && all[0].Copy && copyLine(all[0].Copy))
  }
}
