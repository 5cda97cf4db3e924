/**
 * Decodes the objects of a served version. Callers always use the codec of the current kind, and never ask whether it
 * is built in: a custom resource has its own codec.
 */
import { type Decoded, decode } from './decode.ts';
import type { Model } from './schema.ts';

export interface Codec<T = unknown> {
  /** Decodes parsed JSON, and applies the version's defaults. @throws OperatingError on a type mismatch. */
  decode(value: unknown): Decoded<T>;
  /** Completes an already typed object, where that is cheaper than decoding it again. */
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
