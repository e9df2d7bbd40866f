// A long list: one line each, those that fail first. Rows stand still while somebody reads. On a wide screen, the chosen row is open
// beside the list.

import { count, h, patch } from './dom.js'

/** Up to this number all rows are in the page, so that the browser's own search finds them. */
const whole = 1000
/** Rows that are added at a time, on a slow computer and on a fast one. A typed letter waits for them. */
const pieces = [20, 50]
/** Who types pauses for so many ms at most. */
const thought = 400
/** True if there is room beside a list. style.css has the same width. */
const isWide = () => matchMedia('(min-width: 112rem)').matches

/**
 * @typedef {{
 *   title: string, empty: any, hidden: string, search: string, hint: string, orders: Record<string, (a: any, b: any) => number>,
 *   columns: {text: string, order?: string, kind?: string}[], stateOf: (line: any) => string,
 *   fits: (term: string) => (line: any) => boolean, row: (line: any, place: number, word: string) => HTMLElement,
 *   ask?: (terms: string[]) => boolean, note?: () => string, beside: (line: any) => any
 * }} Kind what the lines are; `orders` has at least `Status`, and `kind` is the class of a column. `ask` returns true while the
 *   servers look for what fits. `note` says what is missing. `beside` tells more of the chosen row
 */

/** @param {HTMLElement} main @param {AbortSignal} signal @param {Kind} kind */
export function rows(main, signal, kind) {
  const { orders, stateOf, fits, row } = kind
  const address = new URLSearchParams(location.search)
  let only = address.get('status') ?? ''
  /** The name of the row that is open beside the list. */
  let chosen = address.get('chosen') ?? ''
  let order = (address.get('sort') ?? '').split(':')[0]
  if (!(order in orders)) order = 'Status'
  /** @type {any[]|undefined} */
  let all
  let isPartial, later, settled, isAsking = false
  /** The numbers of lines in each state, and of those that changed since they were sorted. */
  let states = new Map(), moved = 0
  /** All lines in the order of the page. It changes only when nobody is reading. */
  let ordered = []
  /** As they were when they were sorted. */
  let sorted = []
  /** Those that fit the search. */
  let shown = []
  /** Those whose rows are in the page: [from, to) of `shown`. */
  let drawn = [0, 0], piece = pieces[0]
  /** What the row of each name says. @type {Map<string, any>} */
  const says = new Map()
  /** What was searched for them. */
  let word = ''

  const query = h('input', {
    type: 'search', id: 'search', 'aria-label': `Search ${kind.title.toLowerCase()}`, placeholder: kind.search, autocomplete: 'off',
    spellcheck: 'false', oninput: () => { if (all) select(); draw(); remember() },
  })
  query.value = address.get('filter') ?? ''
  const found = h('p', { role: 'status' })
  const chips = h('div', { class: 'chips', role: 'group', 'aria-label': 'Health' })
  // In the head of the page, where no row moves when it comes.
  const fresh = h('span', {})
  const body = h('tbody', { onclick: clicked })
  const aside = h('aside', { class: 'peek' })
  // Their keys are objects, because a line may have any name.
  const [above, below] = [1, 2].map(() => Object.assign(h('tr', { class: 'pad', 'aria-hidden': 'true' }, h('td')), { key: {} }))
  const head = h('tr', {})
  const table = h('table', { class: `rows ${kind.title.toLowerCase()}` },
    h('colgroup', {}, kind.columns.map(column => h('col', { class: column.kind }))),
    h('thead', {}, head), body)
  patch(main, h('header', { class: 'title' }, h('div', {}, h('h1', {}, kind.title), found),
    h('form', { role: 'search', class: 'tools', onsubmit: event => event.preventDefault() }, fresh, chips, query)), h('div', { class: 'list' }, table, aside))

  /** Writes into the address what is searched and chosen. */
  function remember() {
    clearTimeout(later)
    later = setTimeout(write, 300)
  }

  function write() {
    clearTimeout(later)
    if (signal.aborted) return
    const values = Object.entries({ filter: query.value, status: only, sort: order === 'Status' ? '' : order, chosen })
    const text = new URLSearchParams(values.filter(([, value]) => value)).toString()
    history.replaceState(history.state, '', location.pathname + (text && `?${text}`))
  }

  /** Opens a row beside the list, or closes it. */
  function pick(name) {
    if (name === chosen) return
    chosen = name
    body.querySelector('[aria-current]')?.removeAttribute('aria-current')
    draw()
    remember()
  }

  /** A click opens a row beside the list, and another one its page. The Enter key opens the page. */
  function clicked(event) {
    const name = event.target.closest('a') && event.target.closest('tr').key
    if (!name || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return
    if (!event.detail || name === chosen || !isWide()) return write()
    event.preventDefault()
    pick(name)
  }
  // Who goes along the rows by keyboard sees each of them.
  body.addEventListener('focusin', event => { if (isWide() && event.target.matches('a:focus-visible')) pick(event.target.closest('tr').key) })
  addEventListener('keydown', event => {
    if (event.key !== 'Escape' || !chosen || /** @type {Element} */ (event.target).closest('input, dialog')) return
    if (aside.contains(document.activeElement)) body.querySelector('[aria-current] a')?.focus()
    pick('')
  }, { signal })

  const choose = state => { only = state; select(); draw(); remember() }
  const sort = name => { order = name; arrange(); draw(); remember() }

  function arrange() {
    ordered = sorted = [...all].sort(orders[order])
    survey()
    select()
  }

  /** Puts new data into the same order. New ones come last. */
  function renew() {
    const lines = new Map(all.map(line => [line.Name, line]))
    ordered = ordered.map(line => lines.get(line.Name)).filter(Boolean)
    const known = new Set(ordered)
    ordered.push(...all.filter(line => !known.has(line)))
    survey()
    select()
  }

  /** Counts once for each answer and not for each letter. */
  function survey() {
    states = new Map()
    for (const line of ordered) {
      const state = stateOf(line)
      if (state !== 'passing') states.set(state, (states.get(state) ?? 0) + 1)
    }
    moved = 0
    if (ordered === sorted) return
    const before = new Map(sorted.map(line => [line.Name, stateOf(line)]))
    for (const line of ordered) if (order === 'Status' ? before.get(line.Name) !== stateOf(line) : !before.has(line.Name)) moved += 1
  }

  function select() {
    const before = shown, wordBefore = word
    word = query.value.trim().toLowerCase()
    const terms = word.split(/\s+/).filter(Boolean)
    isAsking = kind.ask?.(terms) ?? false
    shown = only ? ordered.filter(line => stateOf(line) === only) : ordered
    for (const term of terms) shown = shown.filter(fits(term))
    const isSame = shown.length === before.length && shown.every((line, place) => line.Name === before[place].Name)
    if (!isSame || word !== wordBefore) {
      drawn = [0, 0]
      says.clear()
    }
  }

  const isRead = () => scrollY > 40 || body.matches(':hover') || body.contains(document.activeElement)

  function draw() {
    if (!all) return
    // Before anything changes: then the browser need not lay out the page for it.
    const sight = inSight(), number = all.length
    const chip = (state, text) => h('button', { type: 'button', 'aria-pressed': String(only === state), onclick: () => choose(state) }, text)
    patch(chips, chip('', 'All'),
      (states.has('critical') || only === 'critical') && chip('critical', `${count(states.get('critical') ?? 0)} fail`),
      (states.has('warning') || only === 'warning') && chip('warning', `${count(states.get('warning') ?? 0)} warn`))
    patch(found, !number ? isPartial ? kind.hidden : kind.empty
      : shown.length === number ? `${count(number)}${order === 'Status' ? ', those that fail first' : ''}`
      : isAsking ? 'Asking the servers…' : shown.length ? `${count(shown.length)} of ${count(number)}` : `None of ${count(number)} matches. ${kind.hint}`, shown.length > 0 && kind.note?.())
    patch(fresh, moved > 0 && h('button', { type: 'button', id: 'again', onclick: () => { arrange(); draw(); scrollTo(0, 0) } }, `Sort again: ${count(moved)} changed`))
    patch(head, kind.columns.map(column => h('th', { class: column.kind, scope: 'col', 'aria-sort': column.order && order === column.order ? 'ascending' : null },
      column.order ? h('button', { type: 'button', class: 'plain', onclick: () => sort(column.order) }, column.text) : column.text)))
    drawRows(sight)
    const line = chosen && all.find(one => one.Name === chosen)
    aside.hidden = !chosen
    aside.setAttribute('aria-label', `${chosen}, the chosen row`)
    patch(aside, line ? kind.beside(line) : chosen && h('div', {}, h('h2', {}, chosen), h('p', { class: 'dim' }, 'It is not there any more, or your token may not see it.')))
  }

  /** The height of a row, which style.css gives in `rem`. */
  let height = 32

  /** @returns {[number, number]} [from, to) of `shown` */
  function inSight() {
    height = 2 * parseFloat(getComputedStyle(document.documentElement).fontSize)
    const { top } = body.getBoundingClientRect(), number = Math.ceil((innerHeight - Math.max(0, top)) / height)
    const from = Math.max(0, Math.min(shown.length - number, Math.floor(-top / height)))
    return [from, Math.min(shown.length, from + number)]
  }

  /** Draws the rows in sight. Others follow when nobody types. */
  function drawRows([from, to]) {
    if (from < drawn[0] || to > drawn[1]) drawn = [from, to]
    fill(from, to)
    clearTimeout(settled)
    settled = setTimeout(add, thought)
  }

  /** Adds rows around those in sight, and one piece after another until all are there, if there are not too many. */
  function add() {
    if (signal.aborted) return
    const [from, to] = inSight()
    const isAround = shown.length <= whole && from >= drawn[0] && to <= drawn[1]
    const [first, last] = isAround ? drawn : [from, to]
    const size = shown.length <= whole ? piece : pieces[0]
    const next = [Math.max(0, first - size), Math.min(shown.length, last + size)]
    if (next[0] === drawn[0] && next[1] === drawn[1]) return
    drawn = next
    const began = performance.now()
    fill(0, 0)
    piece = pieces[performance.now() - began < 10 ? 1 : 0]
    clearTimeout(settled)
    settled = setTimeout(add, 20)
  }

  /**
   * Puts the rows of `drawn` into the page, between two empty rows as high as all others. Those of [from, to) are drawn anew, because
   * time passes; the others only when their line has changed.
   */
  function fill(from, to) {
    const lines = shown.slice(drawn[0], drawn[1]), names = new Set(lines.map(line => line.Name))
    const there = new Map([...body.children].map(element => [element.key, element]))
    // A row that goes becomes one that comes, because the browser lays out another text much faster than another row.
    const free = [...body.children].filter(element => element !== above && element !== below && !names.has(element.key) && !element.contains(document.activeElement))
    const rows = lines.map((line, index) => {
      const place = drawn[0] + index, known = there.get(line.Name), before = says.get(line.Name)
      says.set(line.Name, line)
      if (known && (place < from || place >= to) && (before === line || JSON.stringify(before) === JSON.stringify(line))) return known
      if (!known && free.length) free.shift().key = line.Name
      const element = Object.assign(row(line, place + 2, word), { key: line.Name })
      if (line.Name === chosen) element.setAttribute('aria-current', 'true')
      return element
    })
    table.setAttribute('aria-rowcount', String(shown.length + 1))
    above.firstChild.style.height = `${drawn[0] * height}px`
    below.firstChild.style.height = `${(shown.length - drawn[1]) * height}px`
    patch(body, drawn[0] > 0 && above, rows, drawn[1] < shown.length && below)
  }

  let rested
  const scrolled = () => requestAnimationFrame(() => {
    if (!all) return
    const [from, to] = inSight()
    if (from < drawn[0] || to > drawn[1]) add()
    // What came into sight may say what was true some time ago.
    clearTimeout(rested)
    rested = setTimeout(() => signal.aborted || drawRows(inSight()), 100)
  })
  addEventListener('scroll', scrolled, { passive: true, signal })
  addEventListener('resize', scrolled, { signal })

  /** @param {any[]} lines a new array when something has changed @param {boolean} isHidden the caller may not see everything */
  const show = (lines, isHidden) => {
    isPartial = isHidden
    if (all !== lines) {
      const isFirst = !all
      all = lines
      if (isFirst || !isRead()) arrange()
      else renew()
    }
    draw()
  }
  /** Searches and sorts again, because `fits` and `orders` know more. The orders `empty` had nothing to go by until now. @param {string[]} [empty] */
  show.again = (empty = []) => {
    if (!all || signal.aborted) return
    if (empty.includes(order) || !isRead()) arrange()
    else select()
    draw()
  }
  return show
}

/** Marks the word that was searched. */
export function marked(name, word) {
  const place = word ? name.toLowerCase().indexOf(word) : -1
  return place < 0 ? name : [name.slice(0, place), h('mark', {}, name.slice(place, place + word.length)), name.slice(place + word.length)]
}
