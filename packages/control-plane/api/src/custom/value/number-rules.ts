/**
 * Validates numbers against a schema. As in Kubernetes' Go code, a number without a fraction is treated as an integer,
 * and an integer is compared with the integer part of a bound.
 */
import { type FieldError, invalidField } from '../../field-error.ts';
import type { JsonSchema } from '../schema/json-schema.ts';
import { allowedTypes } from '../schema/json-schema.ts';
import { applicableFormat } from './formats.ts';

/**
 * Formats a number as Go prints a float64. Very large and very small numbers get an exponent of at least two digits.
 */
export function floatText(value: number): string {
  const size = Math.abs(value);
  const text = size !== 0 && (size < 1e-4 || size >= 1e6) ? value.toExponential() : String(value);
  return text.replace(/e([+-])(\d)$/u, 'e$10$2');
}

/**
 * The validation errors of a number. The errors in `own` have the number's field path. The errors in `whole` have no
 * field path, so they are reported for the root object.
 */
export interface NumberErrors {
  readonly own: readonly FieldError[];
  readonly whole: readonly FieldError[];
}

export function numberErrors(value: number | bigint, schema: JsonSchema, path: string): NumberErrors {
  const { exclusiveMaximum = false, exclusiveMinimum = false } = schema;
  // Bounds are floats, but a large one is parsed as a bigint.
  const [maximum, minimum, multipleOf] = [schema.maximum, schema.minimum, schema.multipleOf].map((bound) =>
    bound === undefined ? undefined : Number(bound),
  );
  const { fits, text } = rangeOf(schema);
  const whole: FieldError[] = [];
  const own: FieldError[] = [];
  const isInteger = Number.isInteger(Number(value));
  const misfit = (what: string): FieldError => invalidField('', '', `${what} value must be of type ${text} in ${path}`);

  /**
   * Checks the value against one bound. If the value is an integer and the bound is valid for the schema's type, the
   * bound is truncated to an integer first.
   */
  const compare = (given: number, what: string, judge: (bound: number) => string | undefined): void => {
    if (!fits(given)) whole.push(misfit(what));
    const isExact = fits(given) && isInteger;
    const bound = isExact ? Math.trunc(given) : given;
    const words = judge(bound);
    if (words === undefined) return;
    const told = `${path} in body should be ${words} ${isExact && Math.abs(bound) < 1e21 ? BigInt(bound) : floatText(bound)}`;
    own.push({
      ...invalidField(path, value, told),
      message: `Invalid value: ${isExact ? value : floatText(Number(value))}: ${told}`,
    });
  };

  if (!fits(value)) whole.push(misfit('Checked'));
  if (multipleOf !== undefined) {
    const factor = fits(multipleOf) && isInteger ? Math.trunc(multipleOf) : multipleOf;
    if (factor <= 0) {
      if (!fits(multipleOf)) whole.push(misfit('MultipleOf'));
      own.push(invalidField(path, factor, `factor MultipleOf declared for ${path} must be positive: ${factor}`));
    } else compare(multipleOf, 'MultipleOf', (bound) => (isMultiple(value, bound) ? undefined : 'a multiple of'));
  }
  if (minimum !== undefined) {
    compare(minimum, 'Minimum boundary', (least) => {
      if (exclusiveMinimum) return value > least ? undefined : 'greater than';
      return value >= least ? undefined : 'greater than or equal to';
    });
  }
  if (maximum !== undefined) {
    compare(maximum, 'Maximum boundary', (most) => {
      if (exclusiveMaximum) return value < most ? undefined : 'less than';
      return value <= most ? undefined : 'less than or equal to';
    });
  }
  return { own, whole };
}

function isMultiple(given: number | bigint, factor: number): boolean {
  if (typeof given === 'bigint' && Number.isInteger(factor)) return given % BigInt(factor) === 0n;
  const value = Number(given);
  const quotient = factor < 1 ? (1 / factor) * value : value / factor;
  return Math.abs(quotient - Math.round(quotient)) < 1e-9;
}

/**
 * Returns a test for whether a number is in the range of the schema's type and format, and the text that names this
 * type and format in error messages.
 */
function rangeOf(schema: JsonSchema): { fits(value: number | bigint): boolean; readonly text: string } {
  const types = allowedTypes(schema);
  const type = types.length === 1 ? types[0] : undefined;
  const format = applicableFormat(schema);
  const text = `${type ?? ''} ${format === undefined ? '(default format)' : `with format ${format}`}`;
  if (type === 'integer') {
    const limit = format === 'int32' ? 2 ** 31 : 2 ** 63;
    return { text, fits: (value) => Number.isInteger(Number(value)) && value >= -limit && value < limit };
  }
  const most = type === 'number' && format === 'float' ? 3.4028235677973366e38 : Infinity;
  return { text, fits: (value) => Math.abs(Number(value)) < most };
}
