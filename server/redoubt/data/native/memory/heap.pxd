# cython: language_level=3
"""The C functions that `heap.pyx` exports to the kernels that own buffers or hold references."""

from cpython.object cimport PyObject

# Like malloc and free. The guard never refuses a buffer, because a kernel may be halfway through a change.
cdef void *allocate_buffer(size_t size) noexcept
cdef void free_buffer(void *block) noexcept
# Move a block, or an object to which the caller has the only reference. Return the address to use from now on.
cdef void *moved_buffer(void *block) noexcept
cdef PyObject *moved_object(PyObject *instance) noexcept
