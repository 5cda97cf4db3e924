/**
 * Defines Kubernetes' CEL environment, which has the libraries of `@flotilla/cel` plus those for API types such as
 * quantities, IP addresses and URLs.
 */
import { createEnvironment, types } from '@flotilla/cel';
import { addressFunctions } from './library/addresses.ts';
import { authorizerFunctions } from './library/authorizer.ts';
import { formatFunctions } from './library/formats.ts';
import { quantityFunctions } from './library/quantities.ts';
import { urlFunctions } from './library/urls.ts';
import { versionFunctions } from './library/versions.ts';

/** Returns the CEL scope for an expression that can use the given variables. */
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
