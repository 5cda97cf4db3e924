/** The way to outside servers for tests that need no proxy. */
import { createOutsideHttps } from '@flotilla/base/outside-https';
import { reachOutside } from '../../dist/egress/outside.js';

export const outside = reachOutside(createOutsideHttps({}), []);
