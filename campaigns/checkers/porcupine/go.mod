// Pins Porcupine, the linearizability checker. Go names the program after the module.
module redoubt.dev/porcupine

go 1.27.0

require github.com/anishathalye/porcupine v1.3.1
