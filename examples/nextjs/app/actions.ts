"use server";

import { revalidatePath } from "next/cache";
import { buildReport } from "../jobs/tasks.ts";

// Anyone can call a server action, so check the user's session here.
export async function requestReport(form: FormData) {
  const title = String(form.get("title") ?? "").slice(0, 80);

  // Once this resolves, the job is stored, so it survives a crash.
  await buildReport.enqueue({ title });
  revalidatePath("/");
}
