# An alarm blocks the copy that would reset a delivery count, and further requeues reach a delivery limit of 5.
