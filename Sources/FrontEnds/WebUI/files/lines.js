// Reads values as text, and compares two texts line by line.

/** @param {string|null} [text] base64 */
export function decode(text) {
  const letters = atob(text ?? ''), bytes = new Uint8Array(letters.length)
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = letters.charCodeAt(at)
  return bytes
}

/**
 * @param {Uint8Array} bytes
 * @returns {{text: string|null, ends: string}} `text` is null for what is not text; `ends` is what its lines end with
 */
export function readable(bytes) {
  let text = null, ends = '\n'
  try { text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes) } catch { /* not text */ }
  if (text !== null && /[\0-\x08\x0e-\x1f]/.test(text)) text = null
  // Browsers turn all ends of lines into \n.
  if (text?.includes('\r')) {
    const lines = text.replaceAll('\r\n', '\n')
    ends = '\r\n'
    text = /\r/.test(lines) || lines.split('\n').length !== text.split('\r\n').length ? null : lines
  }
  return { text, ends }
}

/**
 * What differs between two lists of lines: `left` and `right` are [from, to) in each. Both are empty for equal texts.
 * @typedef {{left: [number, number], right: [number, number]}} Difference
 */

/** More work than this would be felt while typing. Then all between the first and the last difference is one difference. */
const limit = 4_000_000

/**
 * @param {string[]} left
 * @param {string[]} right
 * @returns {Difference[]}
 */
export function differences(left, right) {
  let start = 0, a = left.length, b = right.length
  while (start < a && start < b && left[start] === right[start]) start += 1
  while (a > start && b > start && left[a - 1] === right[b - 1]) { a -= 1; b -= 1 }
  if (start === a && start === b) return []
  const height = a - start, width = b - start
  if (height * width > limit) return [{ left: [start, a], right: [start, b] }]
  // The length of the longest common part of both rests, for each pair of positions.
  const row = width + 1
  const common = new Uint32Array((height + 1) * row)
  for (let i = height - 1; i >= 0; i -= 1) {
    for (let j = width - 1; j >= 0; j -= 1) {
      common[i * row + j] = left[start + i] === right[start + j] ? common[(i + 1) * row + j + 1] + 1
        : Math.max(common[(i + 1) * row + j], common[i * row + j + 1])
    }
  }
  /** @type {Difference[]} */
  const found = []
  let i = 0, j = 0
  while (i < height || j < width) {
    if (i < height && j < width && left[start + i] === right[start + j]) { i += 1; j += 1; continue }
    const last = found.at(-1)
    const isSame = last && last.left[1] === start + i && last.right[1] === start + j
    const one = isSame ? last : { left: [start + i, start + i], right: [start + j, start + j] }
    if (!isSame) found.push(/** @type {Difference} */ (one))
    if (j >= width || i < height && common[(i + 1) * row + j] >= common[i * row + j + 1]) one.left[1] = start + (i += 1)
    else one.right[1] = start + (j += 1)
  }
  // Lines that were replaced one by one can be taken one by one.
  return found.flatMap(one => one.left[1] - one.left[0] !== one.right[1] - one.right[0] ? one : Array.from({ length: one.left[1] - one.left[0] },
    (_, place) => ({ left: [one.left[0] + place, one.left[0] + place + 1], right: [one.right[0] + place, one.right[0] + place + 1] })))
}
