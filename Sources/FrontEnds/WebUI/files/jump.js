// Goes anywhere: pages, services, nodes, intentions and keys by a part of their name.

import { get } from './api.js'
import { h, patch } from './dom.js'
import { allLines } from './health.js'
import { read, sourceOf, to, toKey, toNode, toService } from './places.js'

/** @typedef {{name: string, what: string, address: string}} Place */

const most = 12

/** @param {{Services: {Name: string}[]}|null} overview @param {(address: string) => void} go */
export function jump(overview, go) {
  if (document.querySelector('dialog')) return
  const before = /** @type {HTMLElement|null} */ (document.activeElement)
  const end = new AbortController()
  /** @type {Place[]} */
  const pages = [...document.querySelectorAll('[data-page]')].map(link => ({ name: link.firstChild?.textContent?.trim() ?? '', what: 'page', address: /** @type {HTMLAnchorElement} */ (link).href }))
  pages.push({ name: 'Keyboard shortcuts', what: 'help', address: '?' })
  const services = (overview ? allLines(overview) : []).map(({ Name }) => ({ name: Name, what: 'service', address: toService(Name) }))
  /** @type {Place[]} */
  let nodes = []
  /** @type {Place[]} */
  let intentions = []
  /** @type {Place[]} */
  let keys = []
  /** @type {Place[]} */
  let shown = []
  let chosen = 0, timer = 0

  const list = h('ul', { id: 'places', role: 'listbox', 'aria-label': 'Results' })
  const field = h('input', {
    type: 'search', role: 'combobox', 'aria-label': 'Go to', 'aria-expanded': 'true', 'aria-controls': 'places', 'aria-autocomplete': 'list',
    placeholder: 'Service, node, key or intention', autocomplete: 'off', spellcheck: 'false', oninput: () => { chosen = 0; draw(); askForKeys() },
    onkeydown: event => {
      const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
      if (step) {
        event.preventDefault()
        chosen = Math.max(0, Math.min(shown.length - 1, chosen + step))
        draw()
      } else if (event.key === 'Enter' && shown[chosen]) {
        event.preventDefault()
        close(shown[chosen].address)
      }
    },
  })
  const dialog = h('dialog', { 'aria-label': 'Go to', onclick: event => { if (event.target === dialog) close() } }, field, list)
  dialog.addEventListener('cancel', event => { event.preventDefault(); close() })

  function close(address = '') {
    end.abort()
    clearTimeout(timer)
    dialog.close()
    dialog.remove()
    before?.focus()
    if (address === '?') help()
    else if (address) go(address)
  }

  function askForKeys() {
    clearTimeout(timer)
    const prefix = field.value.trim()
    timer = setTimeout(async () => {
      try {
        const { value } = prefix ? await get(`internal/ui/keys/${encodeURIComponent(prefix)}?limit=${most}`, end.signal) : { value: { Rows: [] } }
        if (field.value.trim() !== prefix) return
        keys = value.Rows.map(row => ({ name: row.Key, what: 'key', address: toKey(row.Key) }))
        draw()
      } catch { /* Without the right to list keys there are none here. */ }
    }, 100)
  }

  function draw() {
    const word = field.value.trim().toLowerCase()
    const fits = place => place.name.toLowerCase().includes(word)
    const starts = place => place.name.toLowerCase().startsWith(word) ? 0 : 1
    const found = word ? [...pages, ...services, ...nodes, ...intentions].filter(fits).sort((a, b) => starts(a) - starts(b) || a.name.length - b.name.length) : pages
    shown = [...found.slice(0, most - Math.min(4, keys.length)), ...word ? keys : []].slice(0, most)
    patch(list, shown.length ? shown.map((place, number) => h('li', { id: `place-${number}`, role: 'option', 'aria-selected': String(number === chosen), onclick: () => close(place.address) },
      h('span', {}, place.name), h('span', { class: 'dim' }, place.what))) : h('li', { role: 'option', 'aria-selected': 'false', 'aria-disabled': 'true' }, 'Nothing has this name.'))
    field.setAttribute('aria-activedescendant', shown.length ? `place-${chosen}` : '')
    list.children[chosen]?.scrollIntoView({ block: 'nearest' })
  }

  document.body.append(dialog)
  dialog.showModal()
  draw()
  get('health/nodes', end.signal).then(({ value }) => {
    nodes = value.map(({ Name }) => ({ name: Name, what: 'node', address: toNode(Name) }))
    draw()
  }, () => {})
  get('connect/intentions', end.signal).then(({ value }) => {
    intentions = value.map(rule => [sourceOf(rule.SourceName, rule.SourcePeer), rule.DestinationName]).map(([source, destination]) => ({
      name: `${source} → ${destination}`, what: 'intention', address: `${to('intentions')}?${new URLSearchParams({ source, destination })}` }))
    draw()
  }, () => {})
}

/** What each key does. */
const shortcuts = [
  ['/', 'go to a service, node, key or intention'], ['f', 'search in this page'], ['j  k', 'next and previous row; on a row also ↓ ↑'], ['Enter', 'open the row'],
  ['[  ]', 'the page before and after in the bar'], ['n', 'sort a list again that has changed'], ['.', 'what one can do with the row'], ['y', 'copy the name of the row'], ['← →', 'close and open a key prefix'], ['Ctrl S', 'save a key'], ['Esc', 'leave a field or close this'],
]

/** What one can do with a row: pages that tell more of it, and its name. @param {HTMLAnchorElement} link @param {(address: string) => void} go */
export function actions(link, go) {
  const { page, name } = read(new URL(link.href).pathname)
  const text = nameIn(link)
  const found = [['Open', link.href]]
  if (page === 'service' && name !== undefined) {
    found.push(['See who may call it', `${toService(name)}/intentions`], ['Try a request to it', `${to('intentions')}?${new URLSearchParams({ destination: name })}`])
  }
  if (page === 'node' && name !== undefined) found.push(['List its services', `${to('services')}?${new URLSearchParams({ filter: `node:${name}` })}`])
  const close = () => { dialog.close(); dialog.remove(); link.focus() }
  const button = (label, act) => h('button', { type: 'button', class: 'plain', onclick: () => { close(); act() } }, label)
  const dialog = h('dialog', { class: 'question actions', 'aria-labelledby': 'question', onkeydown: event => {
    const step = { ArrowDown: 1, ArrowUp: -1, j: 1, k: -1 }[event.key]
    if (!step) return
    event.preventDefault()
    const all = [...dialog.querySelectorAll('button')]
    all[Math.max(0, Math.min(all.length - 1, all.indexOf(document.activeElement) + step))].focus()
  } }, h('h2', { id: 'question' }, text), found.map(([label, address]) => button(label, () => go(address))), button('Copy its name', () => copy(text)))
  dialog.addEventListener('cancel', event => { event.preventDefault(); close() })
  document.body.append(dialog)
  dialog.showModal()
}

/** The name in a row, which may be cut on the screen. @param {Element} link */
export const nameIn = link => link.getAttribute('title') ?? link.textContent ?? ''

const lettersKey = 'serai-letters'
/** All keys that are single characters can be turned off (WCAG 2.1.4). */
export const hasLetters = () => localStorage.getItem(lettersKey) !== 'off'

export function help() {
  if (document.querySelector('dialog')) return
  const before = /** @type {HTMLElement|null} */ (document.activeElement)
  const close = () => { dialog.close(); dialog.remove(); before?.focus() }
  const dialog = h('dialog', { class: 'question', 'aria-labelledby': 'question' }, h('form', { onsubmit: event => { event.preventDefault(); close() } },
    h('h2', { id: 'question' }, 'Keyboard shortcuts'),
    h('dl', { class: 'about' }, shortcuts.map(([key, text]) => h('div', {}, h('dt', {}, key.split(' ').filter(Boolean).map(one => [h('kbd', {}, one), ' '])), h('dd', {}, text)))),
    h('label', { class: 'choice' }, h('input', { type: 'checkbox', checked: hasLetters(), oninput: event => localStorage.setItem(lettersKey, event.target.checked ? '' : 'off') }), 'Enable single-character shortcuts'),
    h('div', { class: 'tools' }, h('button', { class: 'main' }, 'Close'))))
  dialog.addEventListener('cancel', event => { event.preventDefault(); close() })
  document.body.append(dialog)
  dialog.showModal()
}

/** Copies the name of a row. Without HTTPS, browsers only have the older way. @param {string} text */
export async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text)
  const field = h('textarea', { class: 'hidden' })
  const before = /** @type {HTMLElement|null} */ (document.activeElement)
  field.value = text
  document.body.append(field)
  field.select()
  document.execCommand('copy')
  field.remove()
  before?.focus()
}
