// Questions that must be answered before something happens.

import { h } from './dom.js'

/**
 * Asks, and returns what was typed, or null if the reader wants nothing of it.
 * @param {{title: string, text?: any, more?: any[], label?: string, value?: string, wanted?: string, button: string}} question `wanted` must
 *   be typed exactly; without a `label` there is nothing to type; `more` are elements below the text
 * @returns {Promise<string|null>}
 */
export function ask({ title, text, more, label, value = '', wanted, button }) {
  const before = /** @type {HTMLElement|null} */ (document.activeElement)
  return new Promise(done => {
    const field = label && h('input', { id: 'asked', autocomplete: 'off', spellcheck: 'false', required: true, oninput: check })
    const sure = h('button', { class: 'main' }, button)
    const form = h('form', { onsubmit: event => { event.preventDefault(); end(field ? field.value : '') } },
      h('h2', { id: 'question' }, title), text && h('p', {}, text), more,
      field && [h('label', { for: 'asked' }, label), field],
      h('div', { class: 'tools' }, sure, h('button', { type: 'button', onclick: () => end(null) }, 'Cancel')))
    const dialog = h('dialog', { class: 'question', 'aria-labelledby': 'question' }, form)
    dialog.addEventListener('cancel', event => { event.preventDefault(); end(null) })
    function check() { sure.disabled = wanted !== undefined && field.value !== wanted }
    function end(answer) {
      dialog.close()
      dialog.remove()
      before?.focus()
      done(answer)
    }
    document.body.append(dialog)
    if (field) { field.value = value; check() }
    dialog.showModal()
    if (field) field.setSelectionRange(value.length, value.length)
  })
}
