// The frame of all pages: which page is open, the connection, the token, the theme and the keyboard.

import { connection, follow, onConnection, Refusal, tellNews, token, watchConnection } from './api.js'
import { notice } from './doctor.js'
import { cut, h, patch } from './dom.js'
import { causes, stateOf, troubled } from './health.js'
import { actions, copy, hasLetters, help, jump, nameIn } from './jump.js'
import { arrivals, forget, remember, roots } from './lasthour.js'
import { datacenter, isFar, others, read } from './places.js'
import { clock, goOn, isUnsure, note, pause } from './since.js'

/** Each page has a script of its own, so that the first one opens soon. index.html names those that most people need. */
const scripts = {
  now: () => import('./now.js'), services: () => import('./services.js'), service: () => import('./service.js'),
  nodes: () => import('./nodes.js'), node: () => import('./node.js'), keys: () => import('./keys.js'), mesh: () => import('./mesh.js'),
  calls: () => import('./calls.js'), cluster: () => import('./cluster.js'), access: () => import('./access.js'),
}
/** Those that are here. @type {Record<string, {open: (main: any, signal: AbortSignal, place: any) => any}>} */
const pages = {}
/** Pages that belong to another one in the bar. */
const parents = { service: 'services', node: 'nodes' }
const root = document.documentElement
const by = id => document.getElementById(id)
const main = by('main')
if (others) await (await import('./datacenters.js')).arrive(main)
const hasAccessLists = root.dataset.access === 'on'

const state = { /** @type {any} */ overview: null, isFiltered: false, /** @type {Error|null} */ refusal: null }
/** Another token may see other things of the same page. */
const door = hasAccessLists ? (await import('./login.js')).entrance(() => { state.overview = null; start(); open(scrollY) }, () => due()) : null
let page, place, closing = new AbortController(), isDue = false
/** For what is asked with this token, and for the health of all services. */
let following = new AbortController(), watching = new AbortController(), heardAt = 0

// MARK: pages

function open(position = 0) {
  // A question belongs to the page that asked it.
  for (const dialog of document.querySelectorAll('dialog')) dialog.dispatchEvent(new Event('cancel', { cancelable: true }))
  closing.abort()
  closing = new AbortController()
  place = read(location.pathname, location.hash)
  patch(main)
  main.className = ''
  for (const link of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('[data-page]'))) {
    const isOpen = link.dataset.page === (parents[place.page] ?? place.page)
    if (isOpen) link.setAttribute('aria-current', 'page')
    else link.removeAttribute('aria-current')
  }
  page = undefined
  const { signal } = closing
  if (pages[place.page]) show(signal, position)
  else load(place.page).then(() => show(signal, position), () => show(signal, position))
  setTimeout(() => {
    if (!signal.aborted && !main.textContent && !state.refusal) patch(main, h('p', { class: 'dim' }, 'Reading…'))
  }, 300)
}

/** @param {string} name */
const load = async name => { pages[name] ??= await scripts[name]() }

/** Draws the page whose script has come. @param {AbortSignal} signal @param {number} position */
function show(signal, position) {
  if (signal.aborted) return
  // A change meant for another datacenter must not land here. Unknown addresses lead to "now".
  if (place.datacenter !== datacenter && place.page !== 'now') return patch(main, h('h1', {}, `No link to ${place.datacenter}`))
  if (!pages[place.page]) {
    return patch(main, h('p', {}, 'This page could not be loaded. ', h('button', { type: 'button', onclick: () => location.reload() }, 'Try again')))
  }
  page = pages[place.page].open(main, signal, place)
  if (place.page === 'now' && state.overview && Date.now() - heardAt > 10_000) watchHealth()
  draw()
  scrollTo(0, position)
}

/** All other scripts come later, for when nobody answers any more. Calls would have nothing to show then. */
async function loadOthers() {
  for (const name in scripts) {
    await new Promise(done => (window.requestIdleCallback ?? setTimeout)(done))
    if (name !== 'calls') await load(name).catch(() => {})
  }
}

/** Draws once for all changes of a frame. */
function due() {
  if (isDue) return
  isDue = true
  requestAnimationFrame(() => { isDue = false; draw() })
}

function draw() {
  if (!page) return place && notes()
  if (state.overview) notice(`${connection.isLeaderless} ${!connection.lost} ${state.overview.Nodes.map(node => node.Name)} ${troubled(state.overview).map(line => line.Critical === line.Instances ? line.Name : '').join('')}`)
  if (state.refusal && !state.overview) patch(main, h('h1', {}, 'Nothing to see'), h('p', { class: 'dim' }, state.refusal.message))
  else page.draw({ ...state, isPartial: hasAccessLists && (!token.get() || state.isFiltered) })
  const title = `${page.title} · Serai ${datacenter}`
  if (document.title !== title) document.title = title
  if (state.overview) {
    const failing = roots(state.overview).filter(cause => cause.state === 'critical').length
    patch(document.querySelector('[data-page="now"]'), 'Now',
      failing > 0 && [' ', h('span', { class: 'count' }, String(failing), h('span', { class: 'hidden' }, ' failing'))])
  }
  notes()
}

/** Tells screen readers what has changed, but not more often than every 30 seconds. */
let told = '', toldAt = 0
setInterval(() => {
  const text = page?.heard ?? ''
  if (text === told || Date.now() - toldAt < 30_000) return
  if (told) by('heard').textContent = text
  told = text
  toldAt = Date.now()
}, 1000)

addEventListener('click', event => {
  const link = /** @type {Element} */ (event.target).closest?.('a[href]')
  if (!link || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey || event.defaultPrevented) return
  const target = new URL(/** @type {HTMLAnchorElement} */ (link).href)
  if (target.origin !== location.origin || !target.pathname.startsWith(root.dataset.path ?? '/')) return
  event.preventDefault()
  if (link.classList.contains('skip')) return main.focus()
  go(target.href)
})

/** Opens one of these pages. */
function go(address) {
  if (others && read(new URL(address, location.href).pathname).datacenter !== datacenter) return location.assign(address)
  history.replaceState({ position: scrollY }, '')
  history.pushState({ position: 0 }, '', address)
  open()
  main.focus({ preventScroll: true })
}
by('find').onclick = () => jump(state.overview, go)
history.scrollRestoration = 'manual'
addEventListener('popstate', event => open(event.state?.position ?? 0))
// A browser keeps a page that one leaves for the way back, with its requests. But it has only six connections to this agent.
addEventListener('pagehide', () => {
  history.replaceState({ position: scrollY }, '')
  closing.abort()
  following.abort()
  watching.abort()
})
addEventListener('pageshow', event => {
  if (!event.persisted) return
  start()
  open(scrollY)
})

// MARK: what the servers say

let askedAt = 0
/** Something has changed, and the journal may tell more of it. */
let hasNews = false

async function askJournal(signal) {
  askedAt = Date.now()
  hasNews = false
  try {
    await remember(signal)
    due()
  } catch (error) {
    if (!(error instanceof Refusal) && !signal.aborted) reportError(error)
  }
}

function start() {
  askedAt = 0
  forget()
  // What another token sees for the first time has not happened just now.
  pause()
  following.abort()
  following = new AbortController()
  state.refusal = null
  watchHealth()
}

/** Outputs change without waking anybody, so Now asks for them every 10 s. */
function watchHealth() {
  watching.abort()
  watching = new AbortController()
  follow('health/overview', (overview, isFiltered) => {
    heardAt = Date.now()
    const isNew = overview !== state.overview
    const fresh = isNew ? arrivals('service', overview.Services) : []
    // The journal knows when they came, and when a failure ended.
    if (isNew && (fresh.length || state.overview && (overview.NodeCount !== state.overview.NodeCount || causes(state.overview).length))) hasNews = true
    Object.assign(state, { overview, isFiltered })
    if (isNew) {
      const states = new Map(troubled(overview).map(line => [`service ${line.Name}`, stateOf(line)]))
      for (const node of overview.Nodes) states.set(`node ${node.Name}`, node.Status)
      // Nodes that pass are not in the answer. The journal knows whether one was deregistered.
      note(states, name => name.startsWith('service ') && overview.Services.some(line => `service ${line.Name}` === name), new Set(fresh))
      tellNews()
      due()
    } else goOn()
    const isWell = !causes(overview).length
    hasNews ||= isNew && !isWell
    if (!askedAt || (hasNews || isUnsure()) && Date.now() - askedAt > (hasNews ? 5000 : 60_000)) askJournal(following.signal)
    return hasNews ? 5 : isWell || place.page !== 'now' ? 60 : 10
  }, watching.signal, error => {
    // Without this token, the page shows at least what everybody may see.
    if (door && error.status === 403 && /ACL not found/.test(error.message) && token.get()) {
      door.end()
      return start()
    }
    state.overview = null
    state.refusal = error
    due()
  })
}

// MARK: notes above the page

onConnection(() => {
  cut(connection.lost !== null || connection.isLeaderless)
  due()
})

function notes() {
  const { lost, isLeaderless, isAgentLost } = connection
  const isHere = place.datacenter === datacenter
  patch(by('notes'),
    lost && h('div', { class: 'note warning', key: 'lost' },
      h('b', {}, `No response from ${isAgentLost ? 'this agent' : isFar ? datacenter : 'the servers'} since ${clock(lost)}. `),
      'What you see is of that moment. Trying again.'),
    !lost && isLeaderless && h('div', { class: 'note warning', key: 'stale' }, h('b', {}, 'The servers have no leader. '), 'What you see may be old.'),
    !isHere && h('div', { class: 'note', key: 'datacenter' }, `This is ${datacenter}. There is no link to ${place.datacenter}.`))
  patch(by('login'), !token.get() && door?.note())
  patch(by('state'), lost ? 'cut off' : connection.heard ? `live, ${clock(connection.heard).slice(0, 5)}` : '')
  const who = by('who')
  who.hidden = !hasAccessLists || !token.get()
}
setInterval(() => { if (!document.hidden && page) due() }, 5000)

// MARK: the token

by('who').textContent = 'Log out'
by('who').onclick = () => door?.leave()

// MARK: theme and keyboard

root.dataset.theme = localStorage.getItem('serai-theme') ?? ''
by('theme').onclick = () => {
  const isDark = root.dataset.theme ? root.dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches
  root.dataset.theme = isDark ? 'light' : 'dark'
  localStorage.setItem('serai-theme', root.dataset.theme)
}

addEventListener('keydown', event => {
  const target = /** @type {Element} */ (event.target)
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector('dialog')) return
  if (target.closest('input, textarea, select')) {
    if (event.key !== 'Escape') return
    // Browsers would empty a search, and the list would not hear of it.
    event.preventDefault()
    return /** @type {HTMLElement} */ (target).blur()
  }
  if (event.key.length === 1 && !hasLetters()) return
  const links = [.../** @type {NodeListOf<HTMLElement>} */ (main.querySelectorAll('h2 a, td a:not(.more), .tree a'))]
  const here = links.indexOf(/** @type {any} */ (document.activeElement))
  // Elsewhere, the arrows scroll.
  const step = { j: 1, k: -1, ...here >= 0 && { ArrowDown: 1, ArrowUp: -1 } }[event.key]
  if (step) {
    event.preventDefault()
    const from = here >= 0 ? here : links.findIndex(link => link.closest('tr[aria-current]'))
    links[Math.max(0, from + step)]?.focus()
  } else if (event.key === '/') {
    event.preventDefault()
    jump(state.overview, go)
  } else if (event.key === 'f') {
    event.preventDefault()
    by('search')?.focus()
  } else if (event.key === '?') {
    help()
  } else if (event.key === 'n') {
    by('again')?.click()
  } else if ((event.key === 'y' || event.key === '.') && here >= 0) {
    const link = /** @type {HTMLAnchorElement} */ (document.activeElement)
    if (event.key === 'y') copy(nameIn(link))
    else actions(link, go)
  } else if (event.key === '[' || event.key === ']') {
    const bar = /** @type {HTMLAnchorElement[]} */ ([...document.querySelectorAll('[data-page]')])
    const here = bar.findIndex(link => link.hasAttribute('aria-current'))
    bar[here + (event.key === '[' ? -1 : 1)]?.click()
  }
})

door?.comeBack()
start()
watchConnection(new AbortController().signal)
open(history.state?.position ?? 0)
setTimeout(loadOthers, 2000)
