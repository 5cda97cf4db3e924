/** Kubernetes' CEL environment: the libraries of `@flotilla/cel`, and those for the API's own types. */
import { createEnvironment, types } from '@flotilla/cel';
import { addressFunctions } from './library/addresses.ts';
import { authorizerFunctions } from './library/authorizer.ts';
import { formatFunctions } from './library/formats.ts';
import { quantityFunctions } from './library/quantities.ts';
import { urlFunctions } from './library/urls.ts';
import { versionFunctions } from './library/versions.ts';

/** Returns the scope of an expression that has these variables. */
export const scopeWith = createEnvironment({
  libraries: [
    quantityFunctions,
    versionFunctions,
    addressFunctions,
    urlFunctions,
    formatFunctions,
    authorizerFunctions,
  ],
  namedTypes: [
    ['net.IP', types.opaque('net.IP')],
    ['net.CIDR', types.opaque('net.CIDR')],
  ],
});
