/**
 * Defines `Subject`, the translation context for a single service, and small conversion functions that all parts of the
 * translation use.
 */
import { invalidFileError } from '../loader/document.ts';
import type { Service } from '../loader/schema.ts';
import { isZero } from '../loader/shapes.ts';
import type { Context } from './context.ts';

/**
 * The service being translated, with functions that report problems in it. Their `key` parameter is a dotted path
 * within the service, such as `deploy.mode`.
 */
export interface Subject {
  readonly name: string;
  readonly service: Service;
  readonly context: Context;
  readonly warn: (key: string, message: string) => undefined;
  /**
   * Rejects the value at `key`, because it is invalid, or unsupported and unsafe to ignore.
   * @throws OperatingError `COMPOSE_INVALID` always
   */
  readonly refuse: (key: string, message: string) => never;
  /**
   * Returns `value` narrowed to one of `choices`, or undefined if it is not set.
   * @throws OperatingError `COMPOSE_INVALID` if `value` is not one of `choices`
   */
  readonly choose: <const T extends string>(key: string, value: string | undefined, choices: T[]) => T | undefined;
}

export function createSubject(name: string, service: Service, context: Context): Subject {
  const pathOf = (key: string): string[] => ['services', name, ...key.split('.')];
  const refuse = (key: string, message: string): never => {
    throw invalidFileError(context.project.positionOf(pathOf(key)), message);
  };
  return {
    name,
    service,
    context,
    warn: (key, message) => context.warn(pathOf(key), message),
    refuse,
    choose: (key, value, choices) =>
      value
        ? (choices.find((one) => one === value) ?? refuse(key, `must be one of ${choices.join(', ')}, not "${value}"`))
        : undefined,
  };
}

export const toWholeSeconds = (ms: number | undefined): number | undefined => (ms ? Math.ceil(ms / 1000) : undefined);

export const unlessEmpty = <T>(value: T): T | undefined => (isZero(value) ? undefined : value);

/**
 * Returns the list without empty strings, which result from interpolating unset variables. Returns undefined if no
 * entries remain.
 */
export const givenEntries = (list: readonly string[] | undefined): readonly string[] | undefined =>
  unlessEmpty(list?.filter((entry) => entry !== ''));

/** Returns the object unchanged, or undefined if all its properties are undefined. */
export const unlessAllUndefined = <T extends object>(value: T): T | undefined =>
  Object.values(value).some((one) => one !== undefined) ? value : undefined;
