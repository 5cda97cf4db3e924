/**
 * The facts as the package loads them: an object of texts, of which it reads those that it needs. The first line of a text is
 * `atomic` or empty; then comes a line a field:
 *
 *     name type number flags markers…
 *
 * The type is a word of `read-facts.js`, without the section where that is the text's own. Flags are `r` (required), `f` (filled), `p`
 * (a pointer: absent is not zero), `o` (left out when empty) and `z` (a struct that is left out when it is zero), or `-`. Only the
 * markers that say how values merge are there, and defaults, which stand for absent keys of items. `publishedNames` has the beginning of the names in OpenAPI for each section.
 */
import { isFilled, isRequired, publishedName, typeWord } from './read-facts.js';

const merging =
  /^(patchStrategy|patchMergeKey|[+]listType|[+]listMapKey|[+]mapType|[+]structType)=|^[+]default=(?!ref)/;

function fieldLine(facts, section, field) {
  const { name, goType, number, markers } = field;
  const type = typeWord(facts, section, goType).replace(`${section}.`, '.');
  const flags = [
    isRequired(field) && 'r',
    isFilled(facts, section, field) && 'f',
    goType.startsWith('*') && 'p',
    markers.includes('omitempty') && 'o',
    markers.includes('omitzero') && 'z',
  ];
  return [
    name,
    type,
    number,
    flags.filter(Boolean).join('') || '-',
    ...markers.filter((one) => merging.test(one)),
  ].join(' ');
}

function structText(facts, section, { markers, fields }) {
  const given = fields.filter(({ name }) => name !== '-');
  const head = markers.includes('+structType=atomic') ? 'atomic' : '';
  return [head, ...given.map((field) => fieldLine(facts, section, field))].join('\n');
}

/** @param {import('./read-facts.js').Facts} facts */
export function fieldsModule(facts) {
  const sections = [...facts].map(([section, { structs }]) => [
    section,
    Object.fromEntries([...structs].map(([name, struct]) => [name, structText(facts, section, struct)])),
  ]);
  const names = [...facts.keys()].map((section) => [section, publishedName(section, '')]);
  return [
    `export const fields = ${JSON.stringify(Object.fromEntries(sections))};`,
    `export const publishedNames = ${JSON.stringify(Object.fromEntries(names))};\n`,
  ].join('\n');
}
