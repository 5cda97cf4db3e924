/**
 * Validates the default values in a CRD's schema. A default must have no unknown fields, and must be valid against the
 * schema.
 */
import { errorMessageOf } from '@flotilla/base';
import { type FieldError, fieldErrorText, invalidField } from '../../field-error.ts';
import { deepEqual, inOrder } from '../../object-rules.ts';
import type { DefaultCheck } from '../rules/check-rules.ts';
import { valueErrors } from '../value/check-value.ts';
import { embeddedErrors, withDecodedMetadata } from '../value/embedded.ts';
import { pruneUnknownFields } from '../value/pruned.ts';
import { type JsonSchema, isEmbedded, metaFields } from '../schema/json-schema.ts';

/**
 * The position of a subschema within the nearest enclosing resource, which is the root object or an embedded resource.
 */
interface Place {
  readonly path: string;
  /** The schema of the enclosing resource. */
  readonly root: JsonSchema;
  /** Builds an instance of the enclosing resource in which only the given value is set, at this position. */
  around(value: unknown): unknown;
  readonly isInMeta: boolean;
}

const type = { apiVersion: 'validation/v1', kind: 'Validation' };

function rootPlace(path: string, root: JsonSchema): Place {
  const around = (value: unknown): unknown => ({ ...type, ...(value as object) });
  return { path, root, around, isInMeta: false };
}

export function defaultErrors(schema: JsonSchema, path: string, checkRules: DefaultCheck): readonly FieldError[] {
  const whole: JsonSchema = { ...schema, 'x-kubernetes-embedded-resource': true };
  return errorsAt(whole, rootPlace(path, whole), checkRules);
}

function errorsAt(schema: JsonSchema, given: Place, checkRules: DefaultCheck): readonly FieldError[] {
  const place = isEmbedded(schema) ? rootPlace(given.path, schema) : given;
  const { path, around, isInMeta } = place;
  const { items, properties = {} } = schema;
  const own = Object.hasOwn(schema, 'default') ? errorsOf(schema, place, checkRules) : [];
  const inItems = items
    ? errorsAt(items, { ...place, path: `${path}.items`, around: (value) => around([value]) }, checkRules)
    : [];
  const inFields = Object.entries(properties).flatMap(([name, field]) =>
    errorsAt(
      field,
      {
        ...place,
        path: `${path}.properties[${name}]`,
        around: (value) => around({ [name]: value }),
        isInMeta: isInMeta || (isEmbedded(schema) && metaFields.has(name)),
      },
      checkRules,
    ),
  );
  return [...own, ...inItems, ...inFields];
}

const ignore = (): void => undefined;

function errorsOf(
  schema: JsonSchema,
  { path, root, around, isInMeta }: Place,
  checkRules: DefaultCheck,
): readonly FieldError[] {
  const value = inOrder(schema.default);
  const at = `${path}.default`;
  const ownErrors = (): readonly FieldError[] => {
    const errors = valueErrors(value, schema, { path: at });
    return errors.length > 0 ? errors : checkRules(schema, { path: at, isRoot: schema === root });
  };
  if (isInMeta) {
    const problem = metaProblem(around(value), root);
    if (problem !== undefined) return [invalidField(at, value, `must result in valid metadata: ${problem}`)];
    return ownErrors();
  }
  const isPruned = deepEqual(pruneUnknownFields(value, schema, { path: '', report: ignore }), value);
  const unknown = isPruned ? [] : [invalidField(at, value, 'must not have unknown fields')];
  try {
    withDecodedMetadata(value, schema, { path: at, report: ignore });
  } catch (error) {
    return [...unknown, invalidField(at, value, errorMessageOf(error))];
  }
  const embedded = embeddedErrors(value, schema, at);
  return [...unknown, ...(embedded.length > 0 ? embedded : ownErrors())];
}

function metaProblem(object: unknown, root: JsonSchema): string | undefined {
  try {
    withDecodedMetadata(object, root, { path: '', report: ignore });
  } catch (error) {
    return errorMessageOf(error);
  }
  const errors = embeddedErrors(object, root);
  return errors.length === 0 ? undefined : errors.map(fieldErrorText).join(', ');
}
