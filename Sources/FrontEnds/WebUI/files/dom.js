// Builds and updates the page. Text from outside is always text: nothing here reads markup.

const SVG = 'http://www.w3.org/2000/svg'
const drawn = new Set(['svg', 'path', 'use'])
const handlers = ['onclick', 'oninput', 'onsubmit', 'onkeydown']

/** True while no server takes changes. */
let isCut = false

/** Turns all buttons off that change something, or on again. @param {boolean} isOff */
export function cut(isOff) {
  if (isCut === isOff) return
  isCut = isOff
  for (const one of /** @type {NodeListOf<HTMLButtonElement>} */ (document.querySelectorAll('[data-writes]'))) {
    // Those that are off for another reason stay so.
    if (one.dataset.writes === (isOff ? 'off' : '') || isOff && one.disabled) continue
    one.disabled = isOff
    one.dataset.writes = isOff ? 'off' : ''
  }
}

/**
 * Makes an element. Attributes that are null, undefined or false are left out. `key` tells `patch` which element of the
 * page this is, wherever it stands among its siblings. A button with `writes` is off while no server takes changes.
 * @param {string} name
 * @param {Record<string, any>} [attributes]
 * @param {...(Node|string|number|null|undefined|false|any[])} children
 * @returns {any}
 */
export function h(name, attributes = {}, ...children) {
  const element = /** @type {any} */ (drawn.has(name) ? document.createElementNS(SVG, name) : document.createElement(name))
  const given = element.given = /** @type {string[]} */ ([])
  const set = (name, text) => {
    element.setAttribute(name, text)
    given.push(name, text)
  }
  for (const key in attributes) {
    const value = attributes[key]
    if (value == null || value === false) continue
    if (handlers.includes(key)) {
      element[key] = value
      element.acts = true
    } else if (key === 'key') element.key = String(value)
    else if (key === 'writes') {
      const isOff = isCut && !attributes.disabled
      set('data-writes', isOff ? 'off' : '')
      if (isOff) set('disabled', '')
    } else set(key, value === true ? '' : String(value))
  }
  element.append(...nodes(children))
  return element
}

/** @param {any[]} children @returns {any[]} */
const nodes = children => children.flat(Infinity).filter(child => child != null && child !== false)
  .map(child => child instanceof Node ? child : document.createTextNode(String(child)))

/**
 * Makes the children of `parent` like the given ones and changes only what differs. So focus, selected text, what was
 * typed, and the position of the page stay. An element with a key that is one of the children already is left as it is. All
 * others must be new: an element of another place would be moved.
 * @param {any} parent
 * @param {...any} children
 */
export function patch(parent, ...children) { align(parent, nodes(children)) }

/** @param {any} parent @param {any[]} all */
function align(parent, all) {
  /** @type {Map<any, any>|undefined} */
  let keyed
  /** @type {Set<any>|undefined} */
  let stays
  let place = parent.firstChild
  for (const wanted of all) {
    // An element that moves loses its focus and its selected text. So those that go make room first.
    while (place?.key && !(stays ??= new Set(all.map(one => one.key))).has(place.key)) {
      const next = place.nextSibling
      place.remove()
      place = next
    }
    let known = place
    if (wanted.key) {
      keyed ??= new Map([...parent.childNodes].filter(child => child.key).map(child => [child.key, child]))
      known = keyed.get(wanted.key)
    }
    if (known && isAlike(known, wanted)) {
      if (known === place) place = place.nextSibling
      else parent.insertBefore(known, place)
      if (wanted.key) keyed?.delete(wanted.key)
      if (known !== wanted) update(known, wanted)
    } else {
      parent.insertBefore(wanted, place)
    }
  }
  while (place) {
    const next = place.nextSibling
    place.remove()
    place = next
  }
}

const isAlike = (node, wanted) => node?.nodeName === wanted.nodeName && node.key === wanted.key

function update(node, wanted) {
  if (node.nodeType === Node.TEXT_NODE) {
    if (node.data !== wanted.data) node.data = wanted.data
    return
  }
  // Reading `attributes` makes an object for each, which takes longer than all the rest.
  const given = wanted.given
  if (given?.length === 2 * wanted.attributes.length) {
    for (let place = 0; place < given.length; place += 2) {
      if (node.getAttribute(given[place]) !== given[place + 1]) node.setAttribute(given[place], given[place + 1])
    }
  } else for (const { name, value } of wanted.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value)
  if (node.attributes.length > wanted.attributes.length) {
    for (const { name } of [...node.attributes]) if (!wanted.hasAttribute(name)) node.removeAttribute(name)
  }
  // Reading them takes long, and few elements have one.
  if (node.acts || wanted.acts) {
    for (const name of handlers) if (node[name] !== wanted[name]) node[name] = wanted[name]
    node.acts = wanted.acts
  }
  align(node, [...wanted.childNodes])
}

const names = { critical: 'fails', warning: 'warns', passing: 'passes', maintenance: 'in maintenance', unknown: 'unknown' }

/** The sign of a state. Each has its own shape, so that colour is never the only difference. */
export const sign = state => h('svg', { class: `sign ${state}`, role: 'img', 'aria-label': names[state] },
  h('use', { href: `#${state}` }))

/** Marks a service that has routing. @param {{Routing?: string[]}|undefined} line */
export const routed = line => line?.Routing && h('svg', { class: 'routed', role: 'img', 'aria-label': `has ${list(line.Routing)}` }, h('use', { href: '#routed' }))

/**
 * The health of instances as a skyline, the worst first. Each part has at least 2 px.
 * @param {{critical: number, warning: number, maintenance: number, all: number}} count
 */
export function skyline({ critical, warning, maintenance, all }) {
  const width = 60
  const share = number => number ? Math.max(2, number / all * width) : 0
  const bad = Math.min(width, share(critical)), mild = Math.min(width - bad, share(warning))
  const away = Math.min(width - bad - mild, share(maintenance))
  const block = (kind, from, to, top) => to > from && h('path', { class: kind, d: `M${from} ${top}H${to}V12H${from}z` })
  return h('svg', { class: 'sky', viewBox: `0 0 ${width} 12`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    block('c', 0, bad, 0), block('w', bad, bad + mild, 6), block('n', bad + mild, bad + mild + away, 8),
    block('p', bad + mild + away, width, 10))
}

/** 10016 → "10,016". The browser's own way takes long the first time. @param {number} number a whole one */
export const count = number => String(number).replace(/\B(?=(\d{3})+$)/g, ',')

/** count(1, "instance") → "1 instance" */
export const many = (number, word) => `${count(number)} ${word}${number === 1 ? '' : 's'}`

/** ["a", "b", "c"] → "a, b and c" */
export const list = words => words.length < 2 ? words.join('') : `${words.slice(0, -1).join(', ')} and ${words.at(-1)}`
