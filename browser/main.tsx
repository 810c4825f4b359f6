/** The program of the dashboard. */

document.title = "Kron";
