/** The translation's context, narrowed to one service, and the small conversions that all its parts use. */
import { invalidFileError } from '../loader/document.ts';
import type { Service } from '../loader/schema.ts';
import { isZero } from '../loader/shapes.ts';
import type { Context } from './context.ts';

/** Keys are dotted paths below the service. */
export interface Subject {
  readonly name: string;
  readonly service: Service;
  readonly context: Context;
  readonly warn: (key: string, message: string) => undefined;
  /** For a value that is invalid, or that must not be ignored. @throws OperatingError `COMPOSE_INVALID` */
  readonly refuse: (key: string, message: string) => never;
  /** @throws OperatingError `COMPOSE_INVALID` if `value` is none of `choices` */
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

/** Returns a list without its empty entries, which come from variables that are not set; undefined if none is left. */
export const givenEntries = (list: readonly string[] | undefined): readonly string[] | undefined =>
  unlessEmpty(list?.filter((entry) => entry !== ''));

/** Returns undefined for an object without a defined value. */
export const unlessAllUndefined = <T extends object>(value: T): T | undefined =>
  Object.values(value).some((one) => one !== undefined) ? value : undefined;
