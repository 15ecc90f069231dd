// The program does not use `@main`, because that entry point needs the main actor and would link the concurrency
// runtime.
Workq.main()
