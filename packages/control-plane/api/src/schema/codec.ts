/**
 * Defines `Codec`, which decodes the objects of one served version. Built-in kinds and custom resources both have a
 * codec, so callers use the kind's codec and do not need to distinguish the two.
 */
import { type Decoded, decode } from './decode.ts';
import type { Model } from './schema.ts';

export interface Codec<T = unknown> {
  /**
   * Decodes parsed JSON and applies the version's defaults.
   * @throws OperatingError if a value has the wrong type.
   */
  decode(value: unknown): Decoded<T>;
  /**
   * Applies the version's defaults to an object that is already typed. A codec provides this if it is cheaper than
   * decoding the object again.
   */
  complete?(object: T): T;
  /**
   * Whether the type is built into Kubernetes, and so has a protobuf message and strategic merge patches. Other types
   * have only JSON and YAML.
   */
  readonly isCompiled: boolean;
}

/** Returns the codec of a built-in type. */
export function compiledCodec<T>(model: Model<T>): Codec<T> {
  return { decode: (value) => decode(model, value), isCompiled: true };
}
