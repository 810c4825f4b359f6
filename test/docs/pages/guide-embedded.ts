/** Stubs for docs/guide/embedded.md. */

/** Charges a card, once per idempotency key. */
export async function charge(
  _amount: number,
  _options: { readonly idempotencyKey: string; readonly signal: AbortSignal },
): Promise<void> {
  // Stub.
}
