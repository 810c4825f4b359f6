import { kron } from "kron-scheduler";
import { dashboard } from "kron-scheduler/ui";

const { fetch: handle } = dashboard<Request>(kron, {
  // In production, this lets nobody in. Replace it with a check of the user's session.
  authorize: () => process.env.NODE_ENV === "development" && "operator",
});

export { handle as GET, handle as POST };
