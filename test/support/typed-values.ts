/** A payload with everything that JSON would lose or that a codec might mistake for something else. */

class Customer {
  readonly name = "Ada";
  readonly since = new Date(1_234);
}

const unchanged = {
  cents: 2n ** 60n,
  file: Buffer.from("hello"),
  // Long enough that its frame arrives in several chunks.
  csv: `\ufeff${"a,b\n".repeat(25_000)}`,
  lookalike: { $bytes: "aGk=" },
};

/** What an app passes. */
export const sentValue: unknown = { ...unchanged, customer: new Customer(), link: new URL("https://example.org/") };

/** What `sentValue` arrives as. */
export const receivedValue = { ...unchanged, customer: { ...new Customer() }, link: "https://example.org/" };
