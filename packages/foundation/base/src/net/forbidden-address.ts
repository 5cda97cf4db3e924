/** The error for a connection that a rule forbids, and the header that carries it through our CONNECT proxies. */
import { OperatingError } from '../errors.ts';

export class ForbiddenAddressError extends OperatingError {
  readonly address: string;

  constructor(address: string, refusal: string) {
    super('ADDRESS_FORBIDDEN', refusal);
    this.address = address;
  }
}

export const forbiddenAddressHeader = 'flotilla-forbidden-address';

/** Returns the forbidden IP address that caused an error, or undefined if the error has another cause. */
export function findForbiddenAddress(error: unknown): string | undefined {
  if (error instanceof ForbiddenAddressError) return error.address;
  return error instanceof Error ? findForbiddenAddress(error.cause) : undefined;
}
