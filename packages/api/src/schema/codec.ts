/**
 * Encodes and decodes the objects of a served version. All code uses the codec of the kind that the registry has at
 * that moment. No code asks which kinds are built in, because a custom resource has its own codec.
 */
import { type Decoded, decode } from './decode.ts';
import type { Model } from './schema.ts';

export interface Codec<T = unknown> {
  /**
   * An object from parsed JSON, with what its version fills in.
   * @throws OperatingError for a value that does not have the version's types.
   */
  decode(value: unknown): Decoded<T>;
  /** A typed object with what its version fills in, where that is less than decoding does. */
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
