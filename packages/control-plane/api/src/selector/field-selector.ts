/**
 * Parses and evaluates field selectors, such as `spec.nodeName=a,status.phase!=Failed`. A selector may use only the
 * fields that the kind supports.
 */
import type { Kind } from '../kind.ts';
import type { Resource } from '../resource.ts';
import type { KubeObject } from '../object.ts';
import { badRequest } from '../status.ts';

interface FieldRequirement {
  readonly label: string;
  readonly equal: boolean;
  readonly value: string;
}
export type FieldRequirements = readonly FieldRequirement[];

/** Splits a field selector into terms at each comma that is not escaped with a backslash. */
function termsOf(text: string): string[] {
  return text.match(/(?:\\.|[^,\\])+/gsu) ?? [];
}

/**
 * Unescapes `\\`, `\,` and `\=` in the value of a field selector.
 * @throws ApiError BadRequest for any other escape sequence, or an unescaped `=`.
 */
function unescaped(value: string): string {
  return value.replace(/\\(.?)|=/gsu, (whole, char: string | undefined) => {
    if (char !== undefined && ['\\', ',', '='].includes(char)) return char;
    throw badRequest(
      char === undefined
        ? `invalid field selector: unescaped character in value: ${whole}`
        : `invalid field selector: invalid escape sequence: ${whole}`,
    );
  });
}

function parseTerm(term: string, whole: string): FieldRequirement {
  const match = /^(.*?)(!=|==|=)(.*)$/su.exec(term);
  const [, label, operator, value] = match ?? [];
  if (label === undefined || value === undefined)
    throw badRequest(`invalid selector: '${whole}'; can't understand '${term}'`);
  return { label, equal: operator !== '!=', value: unescaped(value) };
}

/**
 * Parses a field selector. Field names specific to the kind's version are translated to those of the storage version.
 * @throws ApiError BadRequest, with the message of Kubernetes, if the syntax is invalid or the kind does not support a
 *   field.
 */
export function parseFieldSelector(text: string, { resource, fieldLabels }: Kind): FieldRequirements {
  const known = fieldLabels ?? resource.fieldSelectors;
  return termsOf(text).map((term) => {
    const { label, ...requirement } = parseTerm(term, text);
    if (!Object.hasOwn(known, label)) throw unknownLabel(label, known);
    return { label: fieldLabels?.[label] ?? label, ...requirement };
  });
}

/**
 * Returns the error for an unsupported field. As in Kubernetes, the message differs for kinds that support only
 * `metadata.name` and `metadata.namespace`.
 */
function unknownLabel(label: string, known: object): Error {
  const own = Object.keys(known).some((name) => name !== 'metadata.name' && name !== 'metadata.namespace');
  if (own) return badRequest(`field label not supported: ${label}`);
  return badRequest(
    `${JSON.stringify(label)} is not a known field selector: only "metadata.name", "metadata.namespace"`,
  );
}

export function matchesFields<T extends KubeObject>(
  requirements: FieldRequirements,
  { fieldSelectors }: Pick<Resource<T>, 'fieldSelectors'>,
  object: T,
): boolean {
  return requirements.every(({ label, equal, value }) => (fieldSelectors[label]?.(object) === value) === equal);
}
