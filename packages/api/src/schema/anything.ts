/** The schema of unknown values. Each field of an object has its own owner, at any depth; any other value is atomic. */
import type { Schema } from './schema.ts';

export const anything: Schema = {
  type: 'map',
  get values() {
    return anything;
  },
};
