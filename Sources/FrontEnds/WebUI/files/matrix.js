// Who may call whom, as a table: rows call columns. It is one stop for the Tab key, with arrows inside.

import { h, patch } from './dom.js'
import { answerOf, deciding } from './intentions.js'

const drawings = {
  yes: [['cell-a', 'M5 5h16v16H5z']],
  some: [['cell-a', 'M5 21V5l16 16z'], ['cell-o', 'M5.75 5.75h14.5v14.5H5.75z']],
  no: [['cell-x', 'm8.5 8.5 9 9m0-9-9 9']],
  default: [['cell-d', 'M13 11.5a1.5 1.5 0 1 0 .01 0z']],
}
const icon = kind => h('svg', { viewBox: '0 0 26 26', 'aria-hidden': 'true' }, drawings[kind].map(([type, d]) => h('path', { class: type, d })))

/**
 * @param {(source: string, destination: string) => void} choose called when a cell is chosen
 */
export function matrix(choose) {
  const head = h('thead', {}), body = h('tbody', {})
  const table = h('table', { class: 'matrix', 'aria-labelledby': 'pairs' }, head, body)
  const legend = h('div', { class: 'legend' })
  let drawn = '', pressed = null

  /** @returns {any} */
  const cell = target => /** @type {Element} */ (target).closest?.('button')
  function light(button) {
    for (const on of table.querySelectorAll('.on')) on.classList.remove('on')
    if (!button) return
    const column = button.parentElement.cellIndex
    for (const one of button.closest('tr').cells) one.classList.add('on')
    for (const row of table.rows) row.cells[column].classList.add('on')
  }
  table.addEventListener('mouseover', event => light(cell(event.target)))
  table.addEventListener('mouseleave', () => light(null))
  table.addEventListener('focusin', event => light(cell(event.target)))
  table.addEventListener('focusout', () => light(null))
  table.addEventListener('click', event => {
    const button = cell(event.target)
    if (button) choose(button.dataset.from, button.dataset.to)
  })
  table.addEventListener('keydown', event => {
    const [x, y] = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key] ?? []
    const button = cell(event.target)
    if (x === undefined || !button) return
    event.preventDefault()
    let column = button.parentElement.cellIndex, row = button.closest('tr').rowIndex, next
    // The cell of a service with itself is empty.
    do { column += x; row += y; next = table.rows[row]?.cells[column] } while (next && row && column && !next.firstElementChild)
    const target = next?.querySelector('button')
    if (target) { reach(target); target.focus() }
  })
  const reach = button => {
    table.querySelector('button[tabindex="0"]')?.setAttribute('tabindex', '-1')
    button?.setAttribute('tabindex', '0')
  }

  return {
    table, legend,
    /**
     * @param {string[]} names
     * @param {import('./intentions.js').Intention[]} rules
     * @param {string} fallback `allow` or `deny`
     */
    draw(names, rules, fallback) {
      const words = { yes: 'yes', some: 'some requests', no: 'no', default: fallback === 'allow' ? 'yes, by default' : fallback ? 'no, by default' : 'no intention' }
      const kinds = names.map(from => names.map(to => {
        if (from === to) return ''
        const rule = deciding(rules, from, to)
        return rule ? answerOf(rule) : 'default'
      }))
      const content = JSON.stringify([names, kinds, fallback])
      if (content === drawn) return
      drawn = content
      const at = table.querySelector('button[tabindex="0"]')?.dataset
      patch(legend, Object.keys(words).map(kind => h('span', {}, icon(kind), words[kind])))
      patch(head, h('tr', {}, h('td'), names.map(name => h('th', { scope: 'col' }, h('span', { title: name }, name)))))
      patch(body, names.map((from, row) => h('tr', {}, h('th', { scope: 'row', title: from }, from), names.map((to, column) => {
        const kind = kinds[row][column]
        return h('td', {}, kind && h('button', {
          type: 'button', tabindex: -1, 'data-from': from, 'data-to': to, 'aria-label': `${from} to ${to}: ${words[kind]}`,
        }, icon(kind)))
      }))))
      pressed = null
      reach([...table.querySelectorAll('button')].find(one => one.dataset.from === at?.from && one.dataset.to === at?.to) ?? table.querySelector('button'))
    },
    /** Marks the chosen pair. */
    mark(source, destination) {
      const wanted = [...table.querySelectorAll('button')].find(one => one.dataset.from === source && one.dataset.to === destination)
      if (wanted === pressed) return
      pressed?.removeAttribute('aria-pressed')
      wanted?.setAttribute('aria-pressed', 'true')
      if (wanted && !table.contains(document.activeElement)) reach(wanted)
      pressed = wanted
    },
  }
}
