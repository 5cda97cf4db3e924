/**
 * Generates the module with the field definitions of all structs. Each struct is one string, which the package parses
 * only when it needs that struct. The first line of the string is `atomic` or empty. Each further line describes one
 * field:
 *
 *     name type number flags markers…
 *
 * The type is a type word (see `read-facts.js`), without the section if that is the struct's own section. The flags are
 * `r` (required), `f` (filled: always present after decoding), `p` (a pointer, so absent differs from zero), `o`
 * (omitted when empty) and `z` (a struct that is omitted when it is zero), or `-` for none. The only markers included
 * are those that control how values merge, and defaults, which are used when a list item omits a key field.
 *
 * `publishedNames` maps each section to the prefix of its OpenAPI names.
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

/**
 * Returns the source code of `gen/fields.js`.
 * @param {import('./read-facts.js').Facts} facts
 */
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
